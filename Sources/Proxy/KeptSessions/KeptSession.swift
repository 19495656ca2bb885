internal import Glibc
internal import Platform
internal import Synchronization

/// A session whose messages the proxy follows, so that it can move it to another primary
/// (docs/internals/sessions.md). This file relays; its `Session` finds servers and keeps the descriptors.
final class KeptSession {
    enum Phase: Equatable {
        /// The client's TLS handshake and first packet are not complete.
        case greeting
        case relaying
        /// The proxy restores a prepared statement that the client's next message uses.
        case preparing
        /// The proxy reads the image from the server.
        case reading
        /// The image is whole, and the client's messages wait.
        case held
        /// A held listener makes sure that it has all notifications.
        case flushing
        /// The server is gone, or was given up. The session waits for a primary, and then for its turn.
        case detached
        /// The next primary's agent is asked whether the session may go on there.
        case asking
        case connecting
        case loggingIn
        case restoring
        /// A restored listener waits for all others.
        case listening
    }

    /// Why the work on a session stops. Only `perform` acts on it, so no step finds its session gone.
    enum Stop: Error {
        case clientLost
        case serverLost
        case obstacle(SessionObstacle)
        /// The session goes on without this object.
        case leaving(@Sendable (Session) -> Void)
    }

    /// Replies stay in plain text while they wait, so that an error can take their place inside TLS too.
    struct Withheld {
        /// The client has no part of a message.
        let beginsMessage: Bool
        var bytes: [UInt8] = []
    }

    /// The two hold each other until `dropKept`, so a step that ends the session can finish.
    let session: Session
    var phase = Phase.relaying
    var transcript = Transcript()
    /// The client's first packet.
    private(set) var startup: [UInt8] = []
    private(set) var isReplication = false
    var isEncrypted = false
    /// What the client has sent and no server has got.
    var unsent: [UInt8] = []
    /// What the client may get only when it is replicated.
    var withheld: Withheld?
    /// When the server last answered the client.
    var answeredAt = BootClock.now()
    /// The state of a move, or of its preparation.
    var move: Move?
    var preparation: StatementRestoration?
    /// The server was asked for its answers, which the client's next message waits for.
    var hasAskedForFlush = false
    /// Set while the client has yet to end a batch that the proxy has refused.
    var cancelledBatch: FrameReader?
    /// As of the login.
    let rotations: Rotations
    private var hasAnsweredHello = false

    var worker: Worker { session.worker }
    var keeper: SessionKeeper { session.worker.keeper }

    /// A session without TLS, whose server has got `received`.
    init(plain session: Session) {
        (self.session, rotations) = (session, session.worker.keeper.rotations)
        begin(with: session.received)
        session.received[session.packetLength...].withUnsafeBytes { _ = transcript.takeFromClient($0) }
    }

    init(greeting session: Session) {
        (self.session, phase, isEncrypted) = (session, .greeting, true)
        rotations = session.worker.keeper.rotations
    }

    init(_ record: KeptRecord, of session: Session) {
        (self.session, rotations) = (session, record.rotations)
        (transcript, isEncrypted) = (record.transcript, record.isEncrypted)
        begin(with: record.startup)
        (session.clientTLS, session.serverTLS) = (record.clientTLS, record.serverTLS)
        for leg in [record.clientTLS, record.serverTLS] { leg?.room = keeper.room }
        session.relayedFrom = record.relayedFrom
        worker.cancelHandler.keys.note(self, as: record.serverKey)
    }

    private func begin(with bytes: [UInt8]) {
        guard case .packet(let packet) = StartupPacket.parse(bytes) else { return }
        (startup, isReplication) = (Array(bytes[..<packet.length]), packet.kind == .replication)
    }

    /// Runs a step, and then all that follows from it.
    func perform(_ step: (KeptSession) throws(Stop) -> Void) {
        guard session.kept === self else { return }
        do throws(Stop) {
            try step(self)
            if move != nil || keeper.isHolding || !unsent.isEmpty { try advance() }
            watch()
        } catch {
            switch error {
            case .clientLost: session.end()
            case .serverLost where (phase == .relaying || phase == .greeting) && !keeper.isHolding:
                session.end()
            case .serverLost: loseServer()
            case .obstacle(let obstacle): giveUp(obstacle)
            case .leaving(let next):
                session.dropKept()
                next(session)
            }
        }
    }

    func watch() {
        var client = Session.interest(reading: session.toServer, writing: session.toClient)
        // A client that is held is still read, so that its close is seen.
        if unsent.count >= Limit.statementBytes { client.remove(.read) }
        session.wantClient(client)
        guard session.stage == .relaying else { return }
        var server = Session.interest(reading: session.toClient, writing: session.toServer)
        if takesUnreadResults { server.insert(.read) }
        if withheld != nil { server.remove(.read) }
        session.wantServer(server)
    }

    /// Ends the session with SQLSTATE 57P01, as a server that stops does.
    func giveUp(_ obstacle: SessionObstacle?) {
        guard session.kept === self else { return }
        worker.counters.cut.add(1, ordering: .relaxed)
        if let obstacle { keeper.countEnded(obstacle) }
        let hasWholeMessages =
            withheld.take()?.beginsMessage ?? (phase != .relaying || transcript.server.isBetweenMessages)
        session.dropKept()
        guard phase != .greeting, hasWholeMessages else { return session.end() }
        let (farewell, fd) = (obstacle.map(Refusal.cut(by:)) ?? .cut, session.client.fd)
        // A client that misses the reason still sees the close.
        _ = farewell.bytes.withUnsafeBytes { session.toClient.write($0, to: fd, through: session.clientTLS) }
        if let tls = session.clientTLS.take() { _ = session.toClient.write(tls.close(), to: fd) }
        session.toClient.isEnding = true
        guard session.toClient.flush(to: fd) == .goOn else { return session.end() }
        session.leave()
    }

    // MARK: From the client

    func clientReady(_ ready: Readiness) {
        perform { kept throws(Stop) in
            if ready.contains(.write) { try kept.flushToClient() }
            if ready.contains(.read), kept.session.client.interest.contains(.read) { try kept.readClient() }
        }
    }

    /// Takes what the client has sent behind its request for TLS.
    func takeEarlyBytes() {
        perform { kept throws(Stop) in
            let early = exchange(&kept.session.received, with: [])
            if !early.isEmpty { try early.lend { bytes throws(Stop) in try kept.decryptFromClient(bytes) } }
        }
    }

    private func readClient() throws(Stop) {
        switch try? Sockets.read(session.client.fd, into: worker.buffer) {
        case .wouldBlock: return
        case nil: throw .clientLost
        case .closed: try clientEnded()
        case .bytes(let count):
            worker.traffic.toServer.add(UInt64(count), ordering: .relaxed)
            try decryptFromClient(Bytes(rebasing: worker.buffer[..<count]))
        }
    }

    private func decryptFromClient(_ bytes: Bytes) throws(Stop) {
        guard let tls = session.clientTLS else { return try take(fromClient: bytes) }
        let step = tls.decrypt(bytes)
        if phase == .greeting, !hasAnsweredHello {
            session.received += bytes
            guard session.received.count + StartupPacket.sslRequest.count < Limit.handshakeBytes else {
                throw .clientLost
            }
            // The client may lack TLS 1.3. The server knows what else it allows.
            if step.hasFailed { throw .leaving { $0.passTLSThrough() } }
            if !step.answer.isEmpty { (hasAnsweredHello, session.received) = (true, []) }
        }
        guard session.toClient.write(step.answer, to: session.client.fd) == .goOn, !step.hasFailed,
            session.toClient.pending.count < Limit.imageBytes
        else { throw .clientLost }
        if !step.plain.isEmpty { try take(fromClient: step.plain) }
        if step.isClosed { try clientEnded() }
    }

    private func clientEnded() throws(Stop) {
        guard phase == .relaying, unsent.isEmpty, let server = session.server else { throw .clientLost }
        session.closeTLS(session.serverTLS, on: server.fd, after: session.toServer)
        session.toServer.isEnding = true
        try flushToServer()
    }

    private func take(fromClient given: Bytes) throws(Stop) {
        let bytes = try skipCancelledBatch(in: given)
        // A login may carry a password, which must not stay in the worker's buffers.
        let isLogin = !transcript.isLoggedIn
        defer { if isLogin { bytes.baseAddress.map { explicit_bzero(.init(mutating: $0), bytes.count) } } }
        if phase == .relaying, unsent.isEmpty { return try pass(bytes) }
        unsent += bytes
        if phase == .greeting { return try takeFirstPacket() }
        if unsent.first == UInt8(ascii: "X") { throw .clientLost }
    }

    func takeFirstPacket() throws(Stop) {
        let malformed = Stop.leaving { session in
            session.worker.count(.malformed)
            session.end()
        }
        switch StartupPacket.parse(unsent) {
        case .incomplete: return
        case .packet(let packet) where packet.kind == .session || packet.kind == .replication:
            session.unread = nil
            guard keeper.newcomers.admit(session, with: unsent) else { return }
            begin(with: unsent)
            unsent.removeFirst(packet.length)
            phase = .relaying
            session.setTimer(nil)
            if session.leg != .hop { session.login = LoginWatch(isEncrypted: false) }
            try send(toServer: startup)
            try passUnsent()
        case .packet(let packet):
            guard case .cancel(let request) = packet.kind else { throw malformed }
            throw .leaving { [bytes = Array(unsent[..<packet.length])] session in
                session.closeServer()
                (session.received, session.packet) = (bytes, .cancel(request))
                session.cancel(request)
            }
        case .invalid: throw malformed
        }
    }

    /// Sends the client's bytes to the server, as far as no hold stops them.
    private func pass(_ bytes: Bytes, passingOne: Bool = false) throws(Stop) {
        let count = transcript.takeFromClient(bytes, holding: isUnderHold, passingOne: passingOne)
        if transcript.needsLostStatement { throw .obstacle(.statement) }
        if count < bytes.count { unsent += bytes[count...] }
        guard count > 0 else { return }
        move?.finding = nil
        hasAskedForFlush = false
        try send(toServer: Bytes(rebasing: bytes[..<count]))
    }

    func passUnsent(passingOne: Bool = false) throws(Stop) {
        if transcript.isLoggedIn { try requireClient() }
        try exchange(&unsent, with: []).lend { bytes throws(Stop) in try pass(bytes, passingOne: passingOne) }
    }

    func send(toServer bytes: [UInt8]) throws(Stop) {
        try bytes.lend { bytes throws(Stop) in try send(toServer: bytes) }
    }

    private func send(toServer bytes: Bytes) throws(Stop) {
        guard let server = session.server,
            session.toServer.write(bytes, to: server.fd, through: session.serverTLS) == .goOn
        else { throw .serverLost }
    }

    private func flushToServer() throws(Stop) {
        guard let server = session.server, session.toServer.flush(to: server.fd) == .goOn else {
            throw .serverLost
        }
    }

    // MARK: From the server

    func serverReady(_ ready: Readiness) {
        perform { kept throws(Stop) in
            if ready.contains(.write) { try kept.flushToServer() }
            if ready.contains(.read), kept.session.server?.interest.contains(.read) == true {
                try kept.readServer()
            }
        }
    }

    private func readServer() throws(Stop) {
        guard let server = session.server else { return }
        switch try? Sockets.read(server.fd, into: worker.buffer) {
        case .wouldBlock: return
        case nil: throw .serverLost
        case .closed: try serverEnded()
        case .bytes(let count):
            worker.traffic.toClient.add(UInt64(count), ordering: .relaxed)
            let bytes = Bytes(rebasing: worker.buffer[..<count])
            guard let step = session.serverTLS?.decrypt(bytes) else { return try take(fromServer: bytes) }
            guard session.toServer.write(step.answer, to: server.fd) == .goOn, !step.hasFailed else {
                throw .serverLost
            }
            try take(fromServer: step.plain)
            if step.isClosed { try serverEnded() }
        }
    }

    private func serverEnded() throws(Stop) {
        guard phase == .relaying else { throw .serverLost }
        // The close is read again when the client has got all before it.
        guard withheld == nil else { return }
        if let tls = session.clientTLS, session.toClient.write(tls.close(), to: session.client.fd) != .goOn {
            throw .clientLost
        }
        session.toClient.isEnding = true
        try flushToClient()
    }

    private func take(fromServer bytes: Bytes) throws(Stop) {
        guard !bytes.isEmpty else { return }
        guard phase == .relaying else { return try takeOwnReplies(bytes) }
        let (wasLoggedIn, beginsMessage) = (transcript.isLoggedIn, transcript.server.isBetweenMessages)
        transcript.takeFromServer(bytes)
        answeredAt = BootClock.now()
        if session.toClient.isBlocked, keeper.isHolding { keeper.unreadBytes += bytes.count }
        if session.login != nil { session.watchLogin(Array(bytes)) }
        if !wasLoggedIn, transcript.isLoggedIn {
            worker.cancelHandler.keys.note(self, as: transcript.cancelKey)
        }
        try send(toClient: bytes, beginsMessage: beginsMessage)
    }

    /// Nothing reaches the client but through here, since a cancel may hold it back.
    func send(toClient bytes: Bytes, beginsMessage: Bool = true) throws(Stop) {
        guard session.mustHoldReplies || withheld != nil else { return try write(toClient: bytes) }
        if withheld == nil { withheld = Withheld(beginsMessage: beginsMessage) }
        withheld?.bytes += bytes
        session.holdBack()
    }

    func passOnWithheld() {
        perform { kept throws(Stop) in
            try kept.withheld.take()?.bytes.lend { bytes throws(Stop) in try kept.write(toClient: bytes) }
        }
    }

    private func write(toClient bytes: Bytes) throws(Stop) {
        guard session.toClient.write(bytes, to: session.client.fd, through: session.clientTLS) == .goOn else {
            throw .clientLost
        }
    }

    private func flushToClient() throws(Stop) {
        guard session.toClient.flush(to: session.client.fd) == .goOn else { throw .clientLost }
        if session.toClient.hasEnded { throw .leaving { $0.toServer.hasEnded ? $0.end() : $0.leave() } }
    }
}

extension [UInt8] {
    /// `withUnsafeBytes` for a body that throws a `KeptSession.Stop`.
    func lend(_ body: (Bytes) throws(KeptSession.Stop) -> Void) throws(KeptSession.Stop) {
        try withUnsafeBytes { bytes in Result { () throws(KeptSession.Stop) in try body(bytes) } }.get()
    }
}

extension Session {
    func dropKept() {
        guard let kept = kept.take() else { return }
        worker.cancelHandler.keys.forget(kept.transcript.cancelKey)
    }
}
