internal import Platform

/// The state of a client whose TLS the proxy terminates. It exists from the start of the handshake until the
/// client's startup packet is sent to a server.
struct ClientTLSStartup {
    let certificate: ServerCertificate
    /// The error to send, if the proxy performs the handshake only in order to refuse the client; otherwise
    /// nil.
    let refusal: FatalClientError?
    /// Whether the proxy has answered the client's ClientHello. From then on it can no longer pass the TLS
    /// through to the server.
    var hasAnsweredHello = false
    /// The decrypted bytes that the client has sent so far.
    var plain: [UInt8] = []
    /// The client's startup packet; nil until the first packet is complete and has proved to be a login.
    var login: [UInt8]?
}

/// The steps by which a session performs the TLS handshake with its client, and reads the client's first
/// packet inside TLS.
extension Session {
    /// Whether the client has asked for TLS, and the proxy has not started a handshake with the client yet.
    var wantsTLS: Bool {
        followed == nil && clientTLS == nil && (packet == .encryptionRequest || packet == .tls)
    }

    /// If the client started directly with a TLS handshake, changes the session's state as if the client had
    /// sent an SSLRequest that was already answered. Later code can then treat both kinds of client alike.
    func treatDirectTLSAsRequested() {
        guard received.first == StartupPacket.tlsHandshake else { return }
        received = StartupPacket.sslRequest + received
        (packet, packetLength, isDirectTLS) = (.encryptionRequest, StartupPacket.sslRequest.count, true)
        answeredRequests.append(.encryptionRequest)
    }

    /// Accepts the client's request for TLS, and starts the handshake with `certificate`. The session need
    /// not have a server yet.
    func startClientHandshake(
        showing certificate: ServerCertificate, toRefuse refusal: FatalClientError? = nil
    ) {
        // Versions before TLS 1.3 are allowed only for sending a refusal. For a login, only the server knows
        // whether it permits them.
        guard
            let leg = ProxyTLSConnection(
                showing: certificate, allowsOlderTLS: refusal != nil, in: worker.tls.room)
        else {
            return end()
        }
        treatDirectTLSAsRequested()
        guard answerRequest(.encryptionRequest, UInt8(ascii: "S")) else { return }
        (clientTLS, stage) = (leg, .decrypting)
        greeting = ClientTLSStartup(certificate: certificate, refusal: refusal)
        if refusal == nil { awaitStartup() }
        wantClient(.read)
        let early = exchange(&received, with: [])
        if !early.isEmpty { decryptGreeting(early) }
    }

    func readGreeting() {
        switch try? Sockets.read(client.fd, into: worker.buffer) {
        case .bytes(let count): decryptGreeting(Array(worker.buffer[..<count]))
        case .wouldBlock: return
        case .closed, nil: end()
        }
    }

    private func decryptGreeting(_ bytes: [UInt8]) {
        guard let tls = clientTLS else { return }
        guard greeting?.hasAnsweredHello == false else {
            return handleClientHandshakeStep(bytes.withUnsafeBytes { .init(tls.decrypt($0)) }, from: bytes)
        }
        wantClient([])
        worker.tls.handshakes.step(tls, with: bytes) { [weak self] step in
            guard let self, clientTLS === tls else { return }
            wantClient(.read)
            handleClientHandshakeStep(step, from: bytes)
        }
    }

    private func handleClientHandshakeStep(_ step: HandshakeThread.HandshakeStepResult, from bytes: [UInt8]) {
        guard let before = greeting else { return }
        if !before.hasAnsweredHello {
            received += bytes
            guard received.count + StartupPacket.sslRequest.count < ProxyLimits.handshakeBytes else {
                return end()
            }
            // The handshake may have failed because the client does not support TLS 1.3, so let the server
            // try.
            if step.hasFailed, before.refusal == nil { return passTLSThrough() }
            if !step.answer.isEmpty {
                greeting?.hasAnsweredHello = true
                received = []
            }
        }
        // The handshake is small enough for the send buffer of a new socket, so a partial write counts as a
        // failure.
        guard
            step.answer.isEmpty || (try? Sockets.write(client.fd, step.answer)) == .bytes(step.answer.count),
            !step.hasFailed
        else { return end() }
        greeting?.plain += step.plain
        if before.plain.count + step.plain.count >= ProxyLimits.handshakeBytes { wantClient([]) }
        if stage == .decrypting { examineGreeting(isClosed: step.isClosed) } else if step.isClosed { end() }
    }

    private func examineGreeting(isClosed: Bool) {
        guard let greeting else { return }
        switch StartupPacket.parse(greeting.plain) {
        case .incomplete where isClosed:
            // The client closed TLS without logging in. If there is no server for it, it still gets the
            // error, from which the readiness probe learns that its handshake reached only the proxy.
            let waited = holdUntil != nil && worker.openPrimary == nil
            let refusal = greeting.refusal ?? (waited ? .nowhere(worker.purpose, worker.holdReason) : nil)
            if let refusal { tell(refusal) } else { end() }
        case .incomplete: worker.noteUnfinished(self)
        case .invalid(let why): refuse(.protocolViolation(why))
        // Postgres also requires ALPN for direct TLS, so that a client of another protocol can't be tricked
        // into connecting to it.
        case .packet where isDirectTLS && clientTLS?.hasAgreedOnProtocol != true:
            refuse(.protocolViolation("a direct TLS connection must use the ALPN protocol \"postgresql\""))
        case .packet(let first):
            let bytes = Array(greeting.plain[..<first.length])
            if case .cancel(let request) = first.kind {
                closeServer()
                (received, packet, self.greeting) = (bytes, first.kind, nil)
                return cancel(request)
            }
            guard first.kind == .session || first.kind == .replication else {
                return refuse(
                    .protocolViolation(
                        "protocol error: after the TLS handshake the client "
                            + "must send a startup packet or a cancel request"))
            }
            if let refusal = greeting.refusal { return tell(refusal) }
            self.greeting?.login = bytes
            unread = nil
            findServerForLogin(bytes)
        }
    }

    private func findServerForLogin(_ startup: [UInt8]) {
        let isOpen = worker.directive.target(forNewSessionsAt: BootClock.now()) != nil
        let mayEnter = arrival != nil || isOpen && !worker.keeper.bars(self)
        if serverTLS != nil, mayEnter, worker.keeper.admits(self, with: startup) { return relayLogin() }
        closeServer()
        setTimer(nil)
        (received, packet, stage) = (StartupPacket.sslRequest, .encryptionRequest, .waiting)
        tryConnect()
    }

    /// Sends the client's login to a server with which the proxy has completed its own handshake.
    func relayLogin() {
        guard let serverTLS, let greeting = greeting.take(), let startup = greeting.login else { return }
        let isStranger = worker.tls.certificate(of: serverTLS, at: target) == nil
        if isStranger { worker.tls.noteForeignCertificate(at: target) }
        enterRelayingStage()
        (received, packet) = ([], .session)
        if leg != .hop { login = LoginFailureDetector(isEncrypted: false) }
        let followed = follow(startup: startup)
        followed.perform { () throws(ProtocolAwareSession.SessionStopReason) in
            try followed.send(toServer: startup)
            if !serverTLS.hasShown(greeting.certificate) {
                followed.rebinding = SCRAMBindingTranslator(
                    shown: greeting.certificate.binding, actual: serverTLS.binding, isStranger: isStranger,
                    user: StartupPacket.user(in: startup))
            }
            try Array(greeting.plain[startup.count...]).lend {
                bytes throws(ProtocolAwareSession.SessionStopReason) in
                if !bytes.isEmpty { try followed.handle(fromClient: bytes) }
            }
        }
    }
}
