internal import Glibc
internal import Platform
internal import Synchronization

/// One socket of a session, and the events for which the event loop watches that socket.
struct WatchedSocket {
    let fd: Int32
    /// The events to wait for. If the set is empty, the socket is removed from the event loop altogether,
    /// because epoll would otherwise keep reporting a closed peer.
    var interest: IOInterest = []
}

/// One client's connection to the proxy, from accept to close. The session reads the startup packet, waits
/// for a server if necessary, and then relays bytes between the client and the server.
///
/// Until the server's first reply, the client's bytes stay in `received`. If the server is lost or the
/// primary changes during that time, the session resends the bytes to another server, and the client does not
/// notice. This does not apply to a client that starts directly with a TLS handshake.
final class Session {
    /// The stages that a session passes through between accept and close.
    enum Stage: Equatable {
        /// The proxy is waiting for the client's next packet to be complete. A server may be connected
        /// already, if that server has declined the client's request for encryption.
        case startup
        /// The client sent a cancel request, and the proxy is looking for the session that is to be
        /// cancelled.
        case cancelling
        /// The cancel request has been sent to the server. The server closes the connection once it has
        /// signalled the backend.
        case signalling
        /// The client's first packet is complete, but no server is available to receive it.
        case waiting
        case connecting
        /// This proxy is sending the client's address to the proxy on the server's machine.
        case introducing
        /// The client is another proxy. This proxy has sent it a nonce, and is waiting for its signed
        /// `ForwardedClientHeader`.
        case challenged(nonce: [UInt8])
        /// The proxy has sent an SSLRequest to the server, and is waiting for the one-byte answer.
        case negotiating
        /// The proxy is performing its own TLS handshake with the server, from which it learns the server's
        /// certificates.
        case handshaking
        /// The proxy is performing the TLS handshake with the client, or is reading the first packet inside
        /// TLS. A server may be connected already.
        case decrypting
        /// The server has been sent the client's unencrypted startup packet, and neither side has sent
        /// anything since.
        case greeting
        case relaying
        /// The session is being moved to the next primary (see `KeptSession`). It has no server, and is not
        /// trying to connect yet.
        case detached
        /// The client will be refused. The proxy first completes the negotiation of encryption, so that the
        /// client can read the error message.
        case refusing(FatalClientError)
        /// The session is closing. The proxy sends the client its last bytes, and discards its input until it
        /// disconnects.
        case leaving
    }

    let id: UInt64
    unowned let worker: RelayWorker
    var client: WatchedSocket
    /// The client's real address, even if another proxy forwarded the client. It is nil if the client
    /// disconnected before the address could be read.
    var peer: SocketAddress?
    var arrival: ForwardedClientOrigin?
    var server: WatchedSocket?
    var leg = ServerConnectionPath.direct
    var introduction: ForwardingHandshake?
    var login: LoginFailureDetector?
    var stage = Stage.startup
    /// `target` is the Postgres server to which the session is routed. `serverAddress` is the address of the
    /// actual connection, which may be that of a pooler or of another proxy.
    var target: ProxyTarget?
    var serverAddress: SocketAddress?
    /// The bytes from the client that no server has replied to yet.
    var received: [UInt8] = []
    var packet = StartupPacket.Kind.session
    /// The length of the client's first packet, in bytes. `received` may contain further bytes after that
    /// packet.
    var packetLength = 0
    /// The server that received the client's first packet and then closed the connection without a reply; nil
    /// if that has not happened.
    var silentTarget: ProxyTarget?
    /// The client's requests for encryption (SSL or GSS) that the proxy has already answered.
    var answeredRequests: [StartupPacket.Kind] = []
    var toServer = RelayBuffer()
    var toClient = RelayBuffer()
    var restTimer: TimerID?
    var cancelHold: PostCancelReplyHold?
    /// The active holds (`ReplyHold`) that delay this session's replies. Each entry maps the hold's ID to the
    /// epoch (election term) of the primary that the hold is for.
    var holds: [UInt64: UInt64] = [:]
    var heldReply: HeldReply?
    var heldReplies: UInt64 = 0
    /// Decides when the client's first encrypted packet, which may be a cancel request, goes to the server.
    /// It is set only while TLS passes through the proxy and the purpose of the connection is still unknown.
    var gate: FirstPacketGate?
    /// If this session carries a cancel request: the server connection of the session to be cancelled, once
    /// that session has begun to hold back its replies. Otherwise nil.
    var cancelled: ServerConnection?
    /// If this session carries a cancel request: the servers that the request may be for and has not been
    /// sent to yet.
    var cancelling: [ProxyTarget] = []
    /// If this session carries a cancel request: the server connection of the session to be cancelled,
    /// provided that this proxy found that session by its cancel key. Otherwise nil.
    var cancelDestination: ServerConnection?
    /// The object that parses and relays the session's protocol messages; nil while the proxy does not read
    /// them.
    var followed: ProtocolAwareSession?
    /// This connection's entry in `UnreadTLSConnectionCounter`. It is set while the connection's first packet
    /// inside TLS is unread, and so might cancel a statement that the proxy is holding back during a
    /// switchover.
    var unread: UnreadTLSConnectionCounter.CountedConnection?
    /// These two apply to a new client that arrives while sessions are moving to a new primary. `slot` is the
    /// connection slot lent to the client. `clearedScopes` are the connection limits (of the server, a role
    /// or a database) under which the client no longer has to wait for a slot.
    var slot: ConnectionSlots.SpareSlotGrant?
    var clearedScopes: [ConnectionSlots.ConnectionLimitScope] = []
    /// The TLS state for the client's connection, for the server's connection, and for the login in progress.
    /// All three are nil unless the proxy terminates TLS.
    var clientTLS: ProxyTLSConnection?
    var serverTLS: ProxyTLSConnection?
    var greeting: ClientTLSStartup?
    /// Whether the client started directly with a TLS handshake, and the proxy has inserted an SSLRequest at
    /// the start of `received` to treat it like other clients.
    var isDirectTLS = false
    /// Whether the proxy tried to terminate this session's TLS and failed, so that it passes the TLS through
    /// to the server.
    var passesTLS = false
    /// The cached value of `seenAs`, the local address of the connection to the server; nil until it is
    /// looked up.
    var knownSeenAs: SocketAddress?
    private var timer: TimerID?
    /// The time at which the client is refused if it still has no server. It is set when the client first has
    /// to wait, and is nil while the client does not count as waiting.
    var holdUntil: Deadline?

    var isWaiting: Bool { stage == .waiting }
    /// Whether the proxy has buffered a part of the client's next packet, and is waiting for the rest.
    var isUnfinished: Bool {
        switch stage {
        case .startup, .refusing, .challenged: !received.isEmpty
        case .decrypting: greeting?.plain.isEmpty == false
        default: false
        }
    }
    var hasUnresponsivePeer: Bool {
        Sockets.isUnanswered(client.fd, seconds: ProxyLimits.keepaliveSeconds)
            || server.map { Sockets.isUnanswered($0.fd, seconds: worker.directive.serverSilenceSeconds) }
                == true
    }

    init(id: UInt64, client: Int32, peer: SocketAddress?, worker: RelayWorker) {
        self.id = id
        self.peer = peer
        self.client = WatchedSocket(fd: client)
        self.worker = worker
    }

    func start() {
        awaitStartup()
        if received.count < ProxyLimits.handshakeBytes { wantClient(.read) }
    }

    func awaitStartup() {
        setTimer(.after(ProxyLimits.startup)) { session in
            session.worker.count(.silent)
            session.end()
        }
    }

    /// Closes the connections to the client and to the server, and removes the session from its worker.
    func end() {
        setTimer(nil)
        (unread, slot) = (nil, nil)
        if stage != .signalling { withdrawCancel() }
        wantClient([])
        unfollow()
        closeTLS(clientTLS.take(), on: client.fd, after: toClient)
        close(client.fd)
        closeServer()
        release()
        worker.forget(self)
    }

    // MARK: Directives

    /// Disconnects the session from its server, because the agent no longer routes clients to that server.
    ///
    /// - Returns: true if an established session was terminated. False if the session can wait for the next
    ///   primary, or only carried a cancel request.
    func leaveTarget() -> Bool {
        if let followed {
            followed.loseServer()
            return self.followed == nil
        }
        switch stage {
        case .relaying:
            worker.counters.cut.add(1, ordering: .relaxed)
            sendTerminationError()
            end()
            return true
        case .connecting, .introducing, .negotiating, .handshaking, .greeting:
            closeServer()
            // If the session carries a cancel request, `hold` ends it, because the session to be cancelled is
            // gone.
            hold()
            return false
        case .cancelling, .signalling:
            end()
            return false
        case .startup, .decrypting, .challenged, .waiting, .detached, .refusing, .leaving:
            closeServer()
            return false
        }
    }

    /// Sends the client an error that says why its session ends, in a session whose messages the proxy does
    /// not parse. The error is sent only between two commands. At any other time the client would read it as
    /// a part of the server's reply.
    private func sendTerminationError() {
        guard toClient.isBetweenCommands, !toClient.isBlocked else { return }
        _ = try? Sockets.write(client.fd, FatalClientError.cut.bytes)
    }

    // MARK: The client

    private func clientReady(_ ready: IOReadiness) {
        if let followed { return followed.clientReady(ready) }
        switch stage {
        case .relaying: relayClient(ready)
        case .greeting:
            commitToServer()
            relayClient(ready)
        case .leaving: linger(ready)
        // Stop watching the client's socket, because a client may disconnect as soon as it has sent its
        // cancel request.
        case .cancelling, .signalling, .detached: wantClient([])
        case .startup, .challenged, .waiting, .connecting, .introducing, .negotiating, .handshaking,
            .decrypting, .refusing:
            if greeting == nil { readHandshake() } else { readGreeting() }
        }
    }

    private func readHandshake() {
        let room = UnsafeMutableRawBufferPointer(
            rebasing: worker.buffer[..<(ProxyLimits.handshakeBytes - received.count)])
        switch try? Sockets.read(client.fd, into: room) {
        case .bytes(let count): received += room[..<count]
        case .wouldBlock: return
        case .closed:
            // A client may close after the proxy has declined its SSLRequest. It still gets the error, from
            // which the readiness probe learns that the proxy declined, and not Postgres.
            if case .refusing(let refusal) = stage, received.isEmpty { return tell(refusal) }
            return end()
        case nil: return end()
        }
        if received.count >= ProxyLimits.handshakeBytes { wantClient([]) }
        examine()
    }

    /// Parses the bytes in `received` and acts on them, if the current stage is waiting for a packet from the
    /// client.
    func examine() {
        switch stage {
        case .startup: examineStartup()
        case .refusing(let refusal): answer(refusal)
        case .challenged(let nonce): examineHeader(nonce: nonce)
        case .cancelling, .signalling, .waiting, .connecting, .introducing, .negotiating, .handshaking,
            .decrypting, .greeting, .relaying, .detached, .leaving:
            break
        }
    }

    private func examineStartup() {
        switch StartupPacket.parse(received, answered: answeredRequests) {
        case .incomplete: worker.noteUnfinished(self)
        case .invalid(let why): refuse(.protocolViolation(why))
        case .packet(var packet):
            if packet.kind == .replication, worker.newestRoute?.relaysReplication == true {
                packet = StartupPacket(kind: .session, length: packet.length)
            }
            (self.packet, packetLength) = (packet.kind, packet.length)
            if arrival != nil, !packet.kind.isForServer {
                return refuse(.protocolViolation("this kind of request is not accepted from another proxy"))
            }
            if case .hop(let purpose) = packet.kind { return challenge(for: purpose) }
            if packet.kind == .kerberosRequest { return refuseKerberos() }
            if packet.kind == .replication { return refuse(.replication) }
            if case .cancel(let request) = packet.kind { return cancel(request) }
            if packet.kind == .keyLookup { return answerLookup() }
            if case .hold(let request) = packet.kind { return serve(request) }
            if server != nil { return serverConnected() }
            stage = .waiting
            tryConnect()
        }
    }

    /// Declines the client's request for GSS encryption, so that the client continues without it. Inside that
    /// encryption the proxy could not distinguish a cancel request from a login.
    private func refuseKerberos() {
        if answerRequest(.kerberosRequest) { examine() }
    }

    /// Answers the request for encryption at the start of `received` with `byte`, and removes the request
    /// from `received`.
    ///
    /// - Returns: false if the answer could not be delivered to the client. The session has then ended.
    func answerRequest(_ request: StartupPacket.Kind, _ byte: UInt8 = UInt8(ascii: "N")) -> Bool {
        received.removeFirst(8)
        if answeredRequests.contains(request) {
            // The proxy agreed to TLS earlier, and then decided to pass TLS through. The client is already in
            // its handshake, and must not get a second answer.
            if byte == UInt8(ascii: "S") { return true }
        } else {
            answeredRequests.append(request)
            if (try? Sockets.write(client.fd, [byte])) == .bytes(1) { return true }
        }
        end()
        return false
    }

    // MARK: The server

    private func serverReady(_ ready: IOReadiness) {
        switch stage {
        case .connecting:
            guard let server else { return }
            let address = leg == .alias ? worker.hopSettings?.entry : serverAddress
            if let error = Sockets.connectionError(server.fd, to: address) {
                return connectFailed("\(error)")
            }
            if leg == .hop { return askForHop() }
            if leg == .direct, mustKeepAddress { return reconnectToServer() }
            if arrival == nil { worker.connectSucceeded() }
            acceptArrival()
            introduceClient()
            serverConnected()
        case .introducing: readIntroduction()
        case .negotiating: readEncryptionAnswer()
        case .handshaking: readServerHandshake()
        case .greeting: peekFirstReply()
        case .signalling: readSignalled()
        case .relaying: relayServer(ready)
        // The server sent data or closed the connection before it got a request. Nothing of that is for the
        // client, so the connection is dropped.
        case .startup, .decrypting: closeServer()
        case .cancelling, .challenged, .waiting, .detached, .refusing, .leaving: break
        }
    }

    /// Whether the client logs in as the replication role, which the proxy refuses. The check is made only
    /// once the session has a route to a server, because the client may have connected before the agent named
    /// that role.
    var isReplicationRole: Bool {
        guard packet == .session, let role = worker.newestRoute?.replicationRole else { return false }
        return StartupPacket.logsIn(as: role, received)
    }

    /// Sends the client's bytes to the newly connected server. If they begin with an SSLRequest, only that
    /// request is sent, because the server's answer decides how the session continues.
    ///
    /// - Parameter sent: the number of bytes of `received` that the server, or the proxy in front of it, has
    ///   already been sent.
    func serverConnected(having sent: Int = 0) {
        if packet.isCancel { return sendsCancelInsideTLS ? requestTLS() : signal() }
        if isReplicationRole { return refuse(.replication) }
        if packet == .tls, sent == 0, worker.tls.terminates(self) { treatDirectTLSAsRequested() }
        if packet == .tls { gate = FirstPacketGate() }
        if packet == .encryptionRequest { requestTLS(isSent: sent > 0) } else { startRelaying(after: sent) }
    }

    private func requestTLS(isSent: Bool = false) {
        let request = StartupPacket.sslRequest
        guard let server, isSent || (try? Sockets.write(server.fd, request)) == .bytes(request.count) else {
            return serverLost()
        }
        stage = .negotiating
        setTimer(.after(ProxyLimits.connect)) { $0.serverLost() }
        wantServer(.read)
    }

    private func readEncryptionAnswer() {
        guard let server else { return }
        let room = UnsafeMutableRawBufferPointer(rebasing: worker.buffer[..<1])
        switch try? Sockets.read(server.fd, into: room) {
        case .bytes: answered(room[0])
        case .wouldBlock: return
        case .closed, nil: serverLost()
        }
    }

    private func answered(_ byte: UInt8) {
        if packet.isCancel { return byte == UInt8(ascii: "S") ? startServerHandshake() : signal() }
        let needsTLS = followed != nil || greeting != nil
        if byte == UInt8(ascii: "S"), needsTLS || worker.tls.terminates(self) {
            return startServerHandshake()
        }
        if byte == UInt8(ascii: "N") { worker.tls.noteServerWithoutTLS() }
        if needsTLS { return refuse(byte == UInt8(ascii: "E") ? .forkFailure : .withoutTLS) }
        if isDirectTLS { return passTLSThrough() }
        unread = nil
        guard answerRequest(.encryptionRequest, byte) else { return }
        // The server accepted encryption or sent an error. In both cases the proxy only relays bytes from
        // here on.
        if byte != UInt8(ascii: "N") {
            gate = FirstPacketGate()
            return startRelaying()
        }
        release()
        stage = .startup
        awaitStartup()
        wantClient(.read)
        examine()
    }

    func serverLost() {
        let address = serverAddress.map { "\($0)" } ?? ""
        connectFailed("\(SystemError(call: "read", code: ECONNRESET, detail: address))")
    }

    private func startRelaying(after sent: Int = 0) {
        if let kept { return kept.logIn(after: sent) }
        if isPooled || leg == .hop {
            if worker.primaryRoute?.keepsSessions == true { gate?.step = .watching } else { gate = nil }
        } else {
            login = LoginFailureDetector(isEncrypted: gate != nil)
        }
        enterRelayingStage()
        toServer.pending = sent == 0 ? received : Array(received[sent...])
        if canResendStartup { stage = .greeting } else { commitToServer() }
        if gate != nil { gateClientBytes() }
        relayServer(.write)
    }

    func enterRelayingStage() {
        release()
        setTimer(nil)
        (toServer, stage) = (RelayBuffer(), .relaying)
    }

    func closeServer() {
        abandonGate()
        concludeLogin()
        (holds, heldReply, leg, introduction) = ([:], nil, .direct, nil)
        (target, knownSeenAs) = (nil, nil)
        guard let server else { return }
        wantServer([])
        closeTLS(serverTLS.take(), on: server.fd, after: toServer)
        close(server.fd)
        self.server = nil
    }

    // MARK: The loop

    func wantClient(_ interest: IOInterest) {
        // For most packets the events do not change. Returning early avoids allocating the handler closure.
        if client.interest == interest { return }
        if !worker.watch(&client, interest, { [unowned self] ready in clientReady(ready) }) { endSoon() }
    }

    func wantServer(_ interest: IOInterest) {
        guard var endpoint = server, endpoint.interest != interest else { return }
        if !worker.watch(&endpoint, interest, { [unowned self] ready in serverReady(ready) }) { endSoon() }
        server = endpoint
    }

    /// Ends the session in a later turn of the event loop, so that the descriptors are not closed while a
    /// caller is still using them.
    private func endSoon() { setTimer(.zero) { $0.end() } }

    /// Sets the session's only timer, replacing the previous one. If `time` is nil, the previous timer is
    /// just cancelled.
    func setTimer(_ time: Deadline?, _ expired: @escaping (Session) -> Void = { _ in }) {
        if let timer { worker.loop.cancel(timer) }
        timer = time.map { time in
            worker.loop.at(time) { [unowned self] in
                timer = nil
                expired(self)
            }
        }
    }
}
