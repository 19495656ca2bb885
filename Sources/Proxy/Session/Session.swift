internal import Glibc
internal import Platform
internal import Synchronization

/// A descriptor and what the loop waits for on it.
struct Endpoint {
    let fd: Int32
    /// Nothing waited for means not watched at all: a closed peer would otherwise be reported without end.
    var interest: Interest = []
}

/// One client's connection, from accept to close: startup, waiting for a primary, then relaying.
///
/// Until the server has answered anything, the client's bytes stay in `received`, so that a lost server or a
/// new primary only means to begin again with another server; the client does not notice. A client that
/// begins with TLS directly is the exception.
final class Session {
    enum Stage: Equatable {
        /// The client's next packet is not complete. After a refused encryption a server may be connected
        /// already.
        case startup
        /// The client brought a cancel, and the proxy is finding out which session it means.
        case cancelling
        /// The server has the cancel; it closes when it has sent the signal.
        case signalling
        /// There is a packet to send and no server to send it to.
        case waiting
        case connecting
        /// The proxy beside the server is being told who the client is.
        case introducing
        /// The client is another proxy, whose header is awaited.
        case challenged(nonce: [UInt8])
        /// The server has a request for encryption, its one byte of answer is awaited.
        case negotiating
        /// The proxy shakes hands with the server, to learn its certificates.
        case handshaking
        /// The proxy shakes hands with the client, and reads the first packet inside TLS. A server may be
        /// connected already.
        case decrypting
        /// The server has a plain client's first packet, and neither of the two has said more.
        case greeting
        case relaying
        /// A kept session is between two primaries, and does not look for a server yet.
        case detached
        /// The client will be turned away once it asks without encryption, so that it understands the answer.
        case refusing(Refusal)
        /// The client has been told; what it still sends is thrown away until it closes.
        case leaving
    }

    let id: UInt64
    unowned let worker: Worker
    var client: Endpoint
    /// Where the client truly comes from; nil when it was gone before that could be read.
    var peer: SocketAddress?
    var arrival: Arrival?
    var server: Endpoint?
    var leg = Leg.direct
    var introduction: Introduction?
    var login: LoginWatch?
    var stage = Stage.startup
    /// The member that `server` stands for, and the address that is really connected, which may be a
    /// pooler's or another proxy's.
    var target: ProxyTarget?
    var serverAddress: SocketAddress?
    /// Bytes of the client that no server has answered.
    var received: [UInt8] = []
    var packet = StartupPacket.Kind.session
    /// The length of the first packet in bytes. `received` may hold more.
    var packetLength = 0
    /// The target that closed without a reply after it got the client's first packet.
    var silentTarget: ProxyTarget?
    /// The requests for encryption that the client has its answer to.
    var answeredRequests: [StartupPacket.Kind] = []
    var toServer = Pipe()
    var toClient = Pipe()
    var restTimer: TimerID?
    var cancelHold: CancelHold?
    /// Each `ReplyHold` that this session is under, with the epoch of its primary.
    var holds: [UInt64: UInt64] = [:]
    var heldReply: HeldReply?
    var heldReplies: UInt64 = 0
    /// This is set until it is known what the client wants inside TLS.
    var gate: FirstPacketGate?
    /// The server connection of the session that this session's cancel means.
    var cancelled: ServerConnection?
    /// Servers that this one's cancel may be for and has not been to.
    var cancelling: [ProxyTarget] = []
    /// The server connection of the session that this session's cancel means, if this proxy follows that
    /// session.
    var cancelDestination: ServerConnection?
    /// This is set while the proxy reads the session's messages.
    var followed: FollowedSession?
    /// Set while this connection may carry the cancel of a held statement.
    var unread: UnreadConnections.Entry?
    /// Of a client that has come during a move: its connection slot, and the scopes in which it needs none.
    var slot: ConnectionSlots.Loan?
    var clearedScopes: [ConnectionSlots.Scope] = []
    /// These are set where the proxy terminates TLS.
    var clientTLS: TLSLeg?
    var serverTLS: TLSLeg?
    var greeting: TLSGreeting?
    /// The client began with a TLS handshake, and the proxy has put a request for TLS before it in
    /// `received`.
    var isDirectTLS = false
    /// The proxy has tried to terminate this session's TLS, and can't.
    var passesTLS = false
    /// The value of `seenAs`, once it has been looked up.
    var knownSeenAs: SocketAddress?
    private var timer: TimerID?
    /// Set when the client first had to wait.
    var holdUntil: Deadline?

    var isWaiting: Bool { stage == .waiting }
    /// A part of the client's next packet is kept, and the rest is awaited.
    var isUnfinished: Bool {
        switch stage {
        case .startup, .refusing, .challenged: !received.isEmpty
        case .decrypting: greeting?.plain.isEmpty == false
        default: false
        }
    }
    var isUnanswered: Bool {
        Sockets.isUnanswered(client.fd, seconds: Limit.keepaliveSeconds)
            || server.map { Sockets.isUnanswered($0.fd, seconds: worker.directive.serverSilenceSeconds) }
                == true
    }

    init(id: UInt64, client: Int32, peer: SocketAddress?, worker: Worker) {
        self.id = id
        self.peer = peer
        self.client = Endpoint(fd: client)
        self.worker = worker
    }

    func start() {
        awaitStartup()
        if received.count < Limit.handshakeBytes { wantClient(.read) }
    }

    func awaitStartup() {
        setTimer(.after(Limit.startup)) { session in
            session.worker.count(.silent)
            session.end()
        }
    }

    /// Closes both sides.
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

    /// The target is no longer the primary.
    ///
    /// - Returns: true when the session was cut, false when it can wait for the next primary.
    func leaveTarget() -> Bool {
        if let followed {
            followed.loseServer()
            return self.followed == nil
        }
        switch stage {
        case .relaying:
            worker.counters.cut.add(1, ordering: .relaxed)
            sayFarewell()
            end()
            return true
        case .connecting, .introducing, .negotiating, .handshaking, .greeting:
            closeServer()
            // This ends a cancel, because the session that it means is gone.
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

    /// This is for a session that the proxy does not read.
    /// Between two commands a client understands why its session ends. Elsewhere it would take the message
    /// for a part of the answer.
    private func sayFarewell() {
        guard toClient.isBetweenCommands, !toClient.isBlocked else { return }
        _ = try? Sockets.write(client.fd, Refusal.cut.bytes)
    }

    // MARK: The client

    private func clientReady(_ ready: Readiness) {
        if let followed { return followed.clientReady(ready) }
        switch stage {
        case .relaying: relayClient(ready)
        case .greeting:
            startTalking()
            relayClient(ready)
        case .leaving: linger(ready)
        // A client may close when it has said what it wants cancelled.
        case .cancelling, .signalling, .detached: wantClient([])
        case .startup, .challenged, .waiting, .connecting, .introducing, .negotiating, .handshaking,
            .decrypting, .refusing:
            if greeting == nil { readHandshake() } else { readGreeting() }
        }
    }

    private func readHandshake() {
        let room = UnsafeMutableRawBufferPointer(
            rebasing: worker.buffer[..<(Limit.handshakeBytes - received.count)])
        switch try? Sockets.read(client.fd, into: room) {
        case .bytes(let count): received += room[..<count]
        case .wouldBlock: return
        case .closed:
            // The readiness probe learns in this way who has declined its request for TLS.
            if case .refusing(let refusal) = stage, received.isEmpty { return tell(refusal) }
            return end()
        case nil: return end()
        }
        if received.count >= Limit.handshakeBytes { wantClient([]) }
        examine()
    }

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

    /// A cancel inside such an encryption could not be told from a session. Clients go on without it.
    private func refuseKerberos() {
        if answerRequest(.kerberosRequest) { examine() }
    }

    /// Answers the request for encryption that `received` begins with.
    ///
    /// - Returns: false when the client does not take the answer; then the session has ended.
    func answerRequest(_ request: StartupPacket.Kind, _ byte: UInt8 = UInt8(ascii: "N")) -> Bool {
        received.removeFirst(8)
        if answeredRequests.contains(request) {
            // The client has begun its handshake already, with a proxy that passes it through after all.
            if byte == UInt8(ascii: "S") { return true }
        } else {
            answeredRequests.append(request)
            if (try? Sockets.write(client.fd, [byte])) == .bytes(1) { return true }
        }
        end()
        return false
    }

    // MARK: The server

    private func serverReady(_ ready: Readiness) {
        switch stage {
        case .connecting:
            guard let server else { return }
            let address = leg == .alias ? worker.hopSettings?.entry : serverAddress
            if let error = Sockets.connectionError(server.fd, to: address) {
                return connectFailed("\(error)")
            }
            if leg == .hop { return askForHop() }
            if leg == .direct, mustKeepAddress { return connectAnew() }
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
        // A server that speaks or closes before it was asked has nothing for the client.
        case .startup, .decrypting: closeServer()
        case .cancelling, .challenged, .waiting, .detached, .refusing, .leaving: break
        }
    }

    /// This is checked when there is a route, since a client may have come before the role was known.
    var isReplicationRole: Bool {
        guard packet == .session, let role = worker.newestRoute?.replicationRole else { return false }
        return StartupPacket.logsIn(as: role, received)
    }

    /// Passes on what the client sent; a request for encryption alone, since its answer decides how to go on.
    ///
    /// - Parameter sent: how many bytes of `received` the other side has already.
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
        setTimer(.after(Limit.connect)) { $0.serverLost() }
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
        if packet.isCancel { return byte == UInt8(ascii: "S") ? shakeHands() : signal() }
        let needsTLS = followed != nil || greeting != nil
        if byte == UInt8(ascii: "S"), needsTLS || worker.tls.terminates(self) { return shakeHands() }
        if byte == UInt8(ascii: "N") { worker.tls.noteServerWithoutTLS() }
        if needsTLS { return refuse(.withoutTLS) }
        if isDirectTLS { return passTLSThrough() }
        unread = nil
        guard answerRequest(.encryptionRequest, byte) else { return }
        // The server accepted encryption or sent an error. Either way the rest is between client and server.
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
            login = LoginWatch(isEncrypted: gate != nil)
        }
        beginTalk()
        toServer.pending = sent == 0 ? received : Array(received[sent...])
        if isGreeting { stage = .greeting } else { startTalking() }
        if gate != nil { gateClientBytes() }
        relayServer(.write)
    }

    func beginTalk() {
        release()
        setTimer(nil)
        (toServer, stage) = (Pipe(), .relaying)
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

    func wantClient(_ interest: Interest) {
        // This is the usual case for each packet, so it returns before a handler is allocated.
        if client.interest == interest { return }
        if !worker.watch(&client, interest, { [unowned self] ready in clientReady(ready) }) { endSoon() }
    }

    func wantServer(_ interest: Interest) {
        guard var endpoint = server, endpoint.interest != interest else { return }
        if !worker.watch(&endpoint, interest, { [unowned self] ready in serverReady(ready) }) { endSoon() }
        server = endpoint
    }

    /// Ends from the loop: a caller that is in the middle of something must not find its descriptors closed.
    private func endSoon() { setTimer(.zero) { $0.end() } }

    /// Replaces the session's one timer.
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
