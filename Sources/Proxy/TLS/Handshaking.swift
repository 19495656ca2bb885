internal import Platform

/// The steps by which a session makes the proxy's own TLS connection to the server. The proxy then presents
/// the server's certificate to the client, so that SCRAM channel binding works from end to end. If the proxy
/// lacks the private key of that certificate, it passes the client's TLS through to the server instead.
extension Session {
    /// Starts the TLS handshake with the server, which has accepted the SSLRequest.
    func startServerHandshake() {
        guard let leg = ProxyTLSConnection(in: worker.tls.room) else { return handshakeFailed() }
        (serverTLS, stage) = (leg, .handshaking)
        setTimer(.after(ProxyLimits.startup)) { $0.serverLost() }
        // Making the ClientHello takes less time than passing the work to the handshake thread.
        wantServer(.read)
        handle(.init(leg.decrypt(Bytes(start: nil, count: 0))), of: leg)
    }

    func readServerHandshake() {
        guard let server, let serverTLS else { return }
        switch try? Sockets.read(server.fd, into: worker.buffer) {
        case .bytes(let count): continueHandshake(serverTLS, with: Array(worker.buffer[..<count]))
        case .wouldBlock: return
        case .closed, nil: serverLost()
        }
    }

    private func continueHandshake(_ leg: ProxyTLSConnection, with bytes: [UInt8]) {
        wantServer([])
        worker.tls.handshakes.step(leg, with: bytes) { [weak self] step in
            guard let self, serverTLS === leg else { return }
            wantServer(.read)
            handle(step, of: leg)
        }
    }

    private func handle(_ step: HandshakeThread.HandshakeStepResult, of leg: ProxyTLSConnection) {
        guard !step.hasFailed, !step.isClosed, step.plain.isEmpty else { return handshakeFailed() }
        // The handshake is small enough for the send buffer of a new socket, so a partial write counts as a
        // failure.
        guard let server, (try? Sockets.write(server.fd, step.answer)) == .bytes(step.answer.count) else {
            return serverLost()
        }
        guard leg.isEstablished else { return }
        leg.rememberGroup()
        if packet.isCancel { return signal() }
        if let kept { return kept.logIn() }
        if worker.tls.knows(leg) { return continueWithClient(behind: leg) }
        // The proxy lacks the server's key, but the operator may just have replaced that key. Have the agent
        // rewrite the key file first. Otherwise the session would pass TLS through for its whole life, and
        // the proxy could never read its messages.
        wantServer([])
        worker.ask(ProxyQuestion(epoch: 0, .keys), within: .zero) { [weak self] _ in
            guard let self, stage == .handshaking, serverTLS === leg else { return }
            wantServer(.read)
            continueWithClient(behind: leg)
        }
    }

    private func continueWithClient(behind leg: ProxyTLSConnection) {
        if greeting != nil { return relayLogin() }
        guard let certificate = worker.tls.certificate(of: leg, at: target) else { return handshakeFailed() }
        startClientHandshake(showing: certificate)
    }

    private func handshakeFailed() {
        if packet.isCancel { return serverLost() }
        if let kept { return kept.giveUp(.tlsFailed) }
        worker.tls.noteForeignCertificate(at: target)
        if greeting == nil { passTLSThrough() } else { refuse(.certificateChanged) }
    }

    /// Gives up terminating TLS. It opens a new connection to the server, on which the server performs the
    /// TLS handshake with the client itself.
    func passTLSThrough() {
        if stage == .decrypting { received = StartupPacket.sslRequest + received }
        if exchange(&isDirectTLS, with: false) {
            received.removeFirst(StartupPacket.sslRequest.count)
            (packet, packetLength, answeredRequests) = (.tls, received.count, [])
        }
        (greeting, clientTLS, passesTLS) = (nil, nil, true)
        reconnectToServer()
    }

    /// Sends the TLS alert `close_notify` on `fd`. Nothing is sent if bytes are still pending in `pipe`,
    /// because the alert would overtake them.
    func closeTLS(_ tls: ProxyTLSConnection?, on fd: Int32, after pipe: RelayBuffer) {
        guard let tls, !tls.isUsedByHandshakeThread, !pipe.isBlocked, !pipe.hasEnded else { return }
        // A failed write is ignored. The peer still notices that the connection is closed.
        _ = try? Sockets.write(fd, tls.close())
    }
}
