internal import Glibc
internal import Platform
internal import Synchronization

/// Relays a session whose messages the proxy can read: one without TLS, or one whose TLS the proxy terminates
/// (docs/internals/proxy.md: Relaying). Its `Session` finds the server and owns the descriptors.
///
/// Reading the messages lets the proxy hold back only those replies that can acknowledge a commit. The
/// subclass `KeptSession` also moves the session to the next primary.
class FollowedSession {
    /// Why the work on a session stops. Only `perform` acts on it, so no step finds its session gone.
    enum Stop: Error {
        case clientLost
        case serverLost
        case obstacle(SessionObstacle)
        /// The session ends, and the client is told why.
        case refused(Refusal)
        /// The server has closed, and the client has got everything.
        case finished
    }

    /// Replies stay in plain text while they wait, so that an error can take their place inside TLS too.
    struct Withheld {
        /// The client has no part of a message.
        let beginsMessage: Bool
        var bytes: [UInt8] = []
    }

    /// The two refer to each other until `unfollow`, so a step that ends the session can finish.
    final let session: Session
    var flow = MessageFlow()
    /// What the client may get only when it is replicated.
    final var withheld: Withheld?
    /// This is set during a login for which the client was shown another certificate than the server's.
    final var rebinding: ChannelRebinding?

    final var worker: Worker { session.worker }

    init(_ session: Session) { self.session = session }

    // MARK: What a kept session does differently

    /// Whether the server's messages are for the client, and not answers to the proxy's own.
    var isRelaying: Bool { true }
    /// Whether the server has got all that the client has sent.
    var hasPassedAll: Bool { true }
    var hasRoomForClient: Bool { true }
    /// Whether the server is read although the client has not taken the last replies.
    var takesUnreadResults: Bool { false }

    func advance() throws(Stop) {}

    /// - Returns: whether a server must get a cancel for this session.
    func takeCancel() -> Bool { true }

    /// The server is no longer the primary.
    func loseServer() {
        finishMessage()
        cut(with: .cut)
    }

    /// The connection to the server has failed.
    func serverFailed() { session.end() }

    /// A write to the server has failed. The error with which the server ended the session may still be
    /// unread.
    func serverStoppedReading() throws(Stop) {
        session.toServer = Pipe()
        session.toServer.isEnding = true
    }

    func giveUp(_ obstacle: SessionObstacle?) { cut(with: obstacle.map(Refusal.cut(by:)) ?? .cut) }

    /// Notes bytes of the client that the server has got already.
    func notePassed(_ bytes: Bytes) { flow.takeFromClient(bytes) }

    func take(fromClient bytes: Bytes) throws(Stop) {
        flow.takeFromClient(bytes)
        try send(toServer: bytes)
    }

    func take(fromServer bytes: Bytes) throws(Stop) {
        let (wasLoggedIn, beginsMessage) = (flow.isLoggedIn, flow.server.isBetweenMessages)
        var risk = read(fromServer: bytes)
        // A part of the header of the message behind the warning yields no piece for `CommitWatch`.
        if flow.commits.hasCancelledWait, !flow.server.isBetweenMessages { risk = .cancelledWait }
        if session.login != nil { session.watchLogin(Array(bytes)) }
        if !wasLoggedIn, flow.isLoggedIn { worker.cancelHandler.keys.note(self, as: flow.cancelKey) }
        try send(toClient: bytes, risk: risk, beginsMessage: beginsMessage)
    }

    func read(fromServer bytes: Bytes) -> ReplyRisk { flow.takeFromServer(bytes) }

    // MARK: Steps

    /// Runs a step, and then all that follows from it.
    final func perform(_ step: () throws(Stop) -> Void) {
        guard session.followed === self else { return }
        do throws(Stop) {
            try step()
            try advance()
            watch()
        } catch {
            switch error {
            case .clientLost: session.end()
            case .serverLost: serverFailed()
            case .obstacle(let obstacle): giveUp(obstacle)
            case .refused(let refusal): cut(with: refusal)
            case .finished:
                session.unfollow()
                if session.toServer.hasEnded { session.end() } else { session.leave() }
            }
        }
    }

    final func watch() {
        var client = Session.interest(reading: session.toServer, writing: session.toClient)
        if !hasRoomForClient { client.remove(.read) }
        session.wantClient(client)
        if session.toServer.isResting || session.toClient.isResting { session.endRestSoon() }
        guard session.stage == .relaying else { return }
        var server = Session.interest(reading: session.toClient, writing: session.toServer)
        if takesUnreadResults { server.insert(.read) }
        if withheld != nil { server.remove(.read) }
        session.wantServer(server)
    }

    /// Ends the session with an error, as a server that stops does. A withheld reply is dropped.
    final func cut(with farewell: Refusal) {
        guard session.followed === self else { return }
        worker.counters.cut.add(1, ordering: .relaxed)
        let hasWholeMessages =
            withheld.take()?.beginsMessage ?? (!isRelaying || flow.server.isBetweenMessages)
        session.unfollow()
        guard hasWholeMessages else { return session.end() }
        session.tell(farewell)
    }

    /// A client that is slow to read has only a part of a message, behind which it could not be told why its
    /// session ends. The rest waits in the kernel.
    final func finishMessage() {
        while !flow.server.isBetweenMessages, !flow.server.isLost, !session.mustHoldReplies, rebinding == nil,
            session.toClient.pending.count < Limit.imageBytes, let server = session.server,
            case .bytes(let count)? = try? Sockets.read(server.fd, into: worker.buffer)
        {
            let bytes = Bytes(rebasing: worker.buffer[..<count])
            let (step, fd) = (session.serverTLS?.decrypt(bytes), session.client.fd)
            if step?.hasFailed == true { return }
            var (plain, offset) = (step?.plain ?? bytes, 0)
            while !flow.server.isBetweenMessages, flow.server.next(in: plain, at: &offset) != nil {}
            plain = Bytes(rebasing: plain[..<offset])
            guard session.toClient.write(plain, to: fd, through: session.clientTLS) == .goOn else { return }
        }
    }

    // MARK: From the client

    final func clientReady(_ ready: Readiness) {
        perform { () throws(Stop) in
            if ready.contains(.write) { try flushToClient() }
            if ready.contains(.read), session.client.interest.contains(.read) { try readClient() }
        }
    }

    private func readClient() throws(Stop) {
        switch try? Sockets.read(session.client.fd, into: worker.buffer) {
        case .wouldBlock: return
        case nil: throw .clientLost
        case .closed: try clientEnded()
        case .bytes(let count):
            worker.traffic.toServer.add(UInt64(count), ordering: .relaxed)
            session.toClient.endStreak()
            session.noteRequest()
            session.toServer.noteRead(of: count)
            let bytes = Bytes(rebasing: worker.buffer[..<count])
            guard let step = session.clientTLS?.decrypt(bytes) else { return try takeAndWipe(bytes) }
            guard session.toClient.write(step.answer, to: session.client.fd) == .goOn, !step.hasFailed,
                session.toClient.pending.count < Limit.imageBytes
            else { throw .clientLost }
            if !step.plain.isEmpty { try takeAndWipe(step.plain) }
            if step.isClosed { try clientEnded() }
        }
    }

    /// A login may carry a password, which must not stay in the worker's buffers.
    private func takeAndWipe(_ bytes: Bytes) throws(Stop) {
        let isLogin = !flow.isLoggedIn
        defer { if isLogin { bytes.baseAddress.map { explicit_bzero(.init(mutating: $0), bytes.count) } } }
        try take(fromClient: bytes)
    }

    private func clientEnded() throws(Stop) {
        guard isRelaying, hasPassedAll, let server = session.server else { throw .clientLost }
        session.closeTLS(session.serverTLS, on: server.fd, after: session.toServer)
        session.toServer.isEnding = true
        try flushToServer()
    }

    final func send(toServer bytes: [UInt8]) throws(Stop) {
        try bytes.lend { bytes throws(Stop) in try send(toServer: bytes) }
    }

    final func send(toServer bytes: Bytes) throws(Stop) {
        guard rebinding != nil else { return try write(toServer: bytes) }
        try rebind { rebinding throws(Refusal) in try rebinding.take(fromClient: bytes) }
    }

    final func write(toServer bytes: Bytes) throws(Stop) {
        guard let server = session.server else { throw .serverLost }
        if session.toServer.write(bytes, to: server.fd, through: session.serverTLS) == .broken {
            try serverStoppedReading()
        }
    }

    private func flushToServer() throws(Stop) {
        guard let server = session.server else { throw .serverLost }
        if session.toServer.flush(to: server.fd) == .broken { try serverStoppedReading() }
    }

    // MARK: From the server

    final func serverReady(_ ready: Readiness) {
        perform { () throws(Stop) in
            if ready.contains(.write) { try flushToServer() }
            if ready.contains(.read), session.server?.interest.contains(.read) == true { try readServer() }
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
            session.toServer.endStreak()
            session.toClient.noteRead(of: count)
            let bytes = Bytes(rebasing: worker.buffer[..<count])
            guard let step = session.serverTLS?.decrypt(bytes) else { return try takePlain(bytes) }
            guard !step.hasFailed else { throw .serverLost }
            if !step.answer.isEmpty, session.toServer.write(step.answer, to: server.fd) == .broken {
                try serverStoppedReading()
            }
            if !step.plain.isEmpty { try takePlain(step.plain) }
            if step.isClosed { try serverEnded() }
        }
    }

    private func takePlain(_ bytes: Bytes) throws(Stop) {
        guard rebinding != nil else { return try take(fromServer: bytes) }
        try rebind { rebinding throws(Refusal) in try rebinding.take(fromServer: bytes) }
    }

    private func serverEnded() throws(Stop) {
        guard isRelaying else { throw .serverLost }
        // The close is read again when the client has got all before it.
        guard withheld == nil else { return }
        if let tls = session.clientTLS, session.toClient.write(tls.close(), to: session.client.fd) != .goOn {
            throw .clientLost
        }
        session.toClient.isEnding = true
        try flushToClient()
    }

    /// Every reply reaches the client through this function, because a cancel may require holding it back.
    final func send(toClient bytes: Bytes, risk: ReplyRisk = .none, beginsMessage: Bool = true) throws(Stop) {
        if risk == .cancelledWait { session.holdAfterCancelledWait() }
        let mustWait = risk != .none && session.mustHoldReplies
        if mustWait, withheld == nil { withheld = Withheld(beginsMessage: beginsMessage) }
        guard withheld != nil else {
            if session.cancelHold != nil { session.endCancelHoldIfOver() }
            return try write(toClient: bytes)
        }
        withheld?.bytes += bytes
        if mustWait { session.holdBack() }
    }

    final func passOnWithheld() {
        perform { () throws(Stop) in
            try withheld.take()?.bytes.lend { bytes throws(Stop) in try write(toClient: bytes) }
        }
    }

    private func write(toClient bytes: Bytes) throws(Stop) {
        guard session.toClient.write(bytes, to: session.client.fd, through: session.clientTLS) == .goOn else {
            throw .clientLost
        }
    }

    private func flushToClient() throws(Stop) {
        guard session.toClient.flush(to: session.client.fd) == .goOn else { throw .clientLost }
        if session.toClient.hasEnded { throw .finished }
    }
}

extension [UInt8] {
    /// `withUnsafeBytes` for a body that throws a `FollowedSession.Stop`.
    func lend(_ body: (Bytes) throws(FollowedSession.Stop) -> Void) throws(FollowedSession.Stop) {
        try withUnsafeBytes { bytes in Result { () throws(FollowedSession.Stop) in try body(bytes) } }.get()
    }
}

extension Session {
    var kept: KeptSession? { followed as? KeptSession }

    /// Begins to follow the session whose first packet is `startup`.
    @discardableResult
    func follow(startup: [UInt8]) -> FollowedSession {
        let new = worker.keeper.keeps(self) ? KeptSession(self, startup: startup) : FollowedSession(self)
        followed = new
        return new
    }

    func unfollow() {
        guard let followed = followed.take() else { return }
        worker.cancelHandler.keys.forget(followed.flow.cancelKey)
    }
}
