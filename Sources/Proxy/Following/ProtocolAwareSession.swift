internal import Glibc
internal import Platform
internal import Synchronization

/// Relays a session whose protocol messages the proxy can read, because the session has no TLS or the proxy
/// terminates its TLS (docs/internals/proxy.md: Relaying). The associated `Session` finds the server and owns
/// the sockets.
///
/// After a cancel request, the proxy holds back replies until commits are replicated. Reading the messages
/// lets it hold back only the replies that can acknowledge a commit. The subclass `KeptSession` can also move
/// the session to the next primary.
class ProtocolAwareSession {
    /// The reasons for which a step of the session is aborted. Steps throw these errors, and only `perform`
    /// acts on them, so that the session is never closed in the middle of a step.
    enum SessionStopReason: Error {
        case clientLost
        case serverLost
        case obstacle(SessionObstacle)
        /// The session must end, and the client is sent this error.
        case refused(FatalClientError)
        /// The server has closed the connection, and all its replies have been written to the client.
        case finished
    }

    /// Replies that are held back from the client. They are stored unencrypted, so that the proxy can drop
    /// them and send an error instead, even inside TLS.
    struct WithheldReplies {
        /// Whether the held bytes start at a message boundary, so that the client has not received a partial
        /// message.
        let beginsMessage: Bool
        var bytes: [UInt8] = []
    }

    /// The session that owns the sockets. The two objects hold strong references to each other until
    /// `unfollow`, so a step that ends the session can still run to completion.
    final let session: Session
    var flow = ProtocolMessageTracker()
    /// The replies that the client may get only after the commits before them are replicated; nil if no reply
    /// is held back.
    final var withheld: WithheldReplies?
    /// Translates the SCRAM login if the client was shown another certificate than the server's; nil
    /// otherwise, and after the login.
    final var rebinding: SCRAMBindingTranslator?

    final var worker: RelayWorker { session.worker }

    init(_ session: Session) { self.session = session }

    // MARK: Behaviour that `KeptSession` overrides

    /// Whether the server's messages are for the client, as opposed to replies to the proxy's own queries.
    var isRelaying: Bool { true }
    /// Whether all bytes that the client has sent have been forwarded to the server.
    var hasPassedAll: Bool { true }
    var hasRoomForClient: Bool { true }
    /// Whether the proxy keeps reading from the server even though the client has not read the previous
    /// replies.
    var takesUnreadResults: Bool { false }

    func advance() throws(SessionStopReason) {}

    /// Handles a cancel request for this session, and returns whether the request must be forwarded to the
    /// server.
    func handleCancel() -> Bool { true }

    /// Terminates the session with an error, because its server is no longer the primary.
    func loseServer() {
        finishMessage()
        cut(with: .cut)
    }

    /// Ends the session, because the connection to the server has failed.
    func serverFailed() { session.end() }

    /// Handles a failed write to the server by discarding the client's pending bytes. The session continues
    /// to read, because the error with which the server ended the session may still be unread.
    func serverStoppedReading() throws(SessionStopReason) {
        session.toServer = RelayBuffer()
        session.toServer.isEnding = true
    }

    func giveUp(_ obstacle: SessionObstacle?) { cut(with: obstacle.map(FatalClientError.cut(by:)) ?? .cut) }

    /// Updates the message counts for bytes from the client that have already been sent to the server.
    func notePassed(_ bytes: Bytes) { flow.handleClientBytes(bytes) }

    func handle(fromClient bytes: Bytes) throws(SessionStopReason) {
        flow.handleClientBytes(bytes)
        try send(toServer: bytes)
    }

    func handle(fromServer bytes: Bytes) throws(SessionStopReason) {
        let (wasLoggedIn, beginsMessage) = (flow.isLoggedIn, flow.server.isBetweenMessages)
        var risk = read(fromServer: bytes)
        // If only a part of the next message's header has arrived after the warning about a cancelled wait,
        // `CommitAcknowledgementDetector` has not seen that message yet. These bytes must be held back all
        // the same.
        if flow.commits.hasCancelledWait, !flow.server.isBetweenMessages { risk = .cancelledWait }
        if session.login != nil { session.watchLogin(Array(bytes)) }
        if !wasLoggedIn, flow.isLoggedIn { worker.cancelHandler.keys.note(self, as: flow.cancelKey) }
        try send(toClient: bytes, risk: risk, beginsMessage: beginsMessage)
    }

    func read(fromServer bytes: Bytes) -> CommitAcknowledgementRisk { flow.handleServerBytes(bytes) }

    // MARK: Steps

    /// Runs `step`, calls `advance` for any follow-up work, and updates the socket events to wait for. It
    /// also handles any `SessionStopReason` error that is thrown.
    final func perform(_ step: () throws(SessionStopReason) -> Void) {
        guard session.followed === self else { return }
        do throws(SessionStopReason) {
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

    /// Chooses the events for which the event loop watches the client's and the server's socket.
    final func watch() {
        var client = Session.interest(reading: session.toServer, writing: session.toClient)
        if !hasRoomForClient { client.remove(.read) }
        session.wantClient(client)
        if session.toServer.isReadPaused || session.toClient.isReadPaused { session.scheduleReadResume() }
        guard session.stage == .relaying else { return }
        var server = Session.interest(reading: session.toClient, writing: session.toServer)
        if takesUnreadResults { server.insert(.read) }
        if withheld != nil { server.remove(.read) }
        session.wantServer(server)
    }

    /// Terminates the session with an error message, as Postgres does when it shuts down. A reply that is
    /// held back is dropped. The error is omitted if the client has received a partial message.
    final func cut(with farewell: FatalClientError) {
        guard session.followed === self else { return }
        worker.counters.cut.add(1, ordering: .relaxed)
        let hasWholeMessages =
            withheld.take()?.beginsMessage ?? (!isRelaying || flow.server.isBetweenMessages)
        session.unfollow()
        guard hasWholeMessages else { return session.end() }
        session.tell(farewell)
    }

    /// Forwards the rest of the server's current message, as far as it is already in the kernel's socket
    /// buffer. A slow client may have received only a part of that message, and could then not parse the
    /// error that says why its session ends.
    final func finishMessage() {
        while !flow.server.isBetweenMessages, !flow.server.isLost, !session.mustHoldReplies, rebinding == nil,
            session.toClient.pending.count < ProxyLimits.imageBytes, let server = session.server,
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

    final func clientReady(_ ready: IOReadiness) {
        perform { () throws(SessionStopReason) in
            if ready.contains(.write) { try flushToClient() }
            if ready.contains(.read), session.client.interest.contains(.read) { try readClient() }
        }
    }

    private func readClient() throws(SessionStopReason) {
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
            guard let step = session.clientTLS?.decrypt(bytes) else { return try handleAndWipe(bytes) }
            guard session.toClient.write(step.answer, to: session.client.fd) == .goOn, !step.hasFailed,
                session.toClient.pending.count < ProxyLimits.imageBytes
            else { throw .clientLost }
            if !step.plain.isEmpty { try handleAndWipe(step.plain) }
            if step.isClosed { try clientEnded() }
        }
    }

    /// Handles bytes from the client. During the login it then overwrites them with zeros, so that no
    /// password stays in the worker's buffers.
    private func handleAndWipe(_ bytes: Bytes) throws(SessionStopReason) {
        let isLogin = !flow.isLoggedIn
        defer { if isLogin { bytes.baseAddress.map { explicit_bzero(.init(mutating: $0), bytes.count) } } }
        try handle(fromClient: bytes)
    }

    private func clientEnded() throws(SessionStopReason) {
        guard isRelaying, hasPassedAll, let server = session.server else { throw .clientLost }
        session.closeTLS(session.serverTLS, on: server.fd, after: session.toServer)
        session.toServer.isEnding = true
        try flushToServer()
    }

    final func send(toServer bytes: [UInt8]) throws(SessionStopReason) {
        try bytes.lend { bytes throws(SessionStopReason) in try send(toServer: bytes) }
    }

    final func send(toServer bytes: Bytes) throws(SessionStopReason) {
        guard rebinding != nil else { return try write(toServer: bytes) }
        try rebind { rebinding throws(FatalClientError) in try rebinding.handle(fromClient: bytes) }
    }

    final func write(toServer bytes: Bytes) throws(SessionStopReason) {
        guard let server = session.server else { throw .serverLost }
        if session.toServer.write(bytes, to: server.fd, through: session.serverTLS) == .broken {
            try serverStoppedReading()
        }
    }

    private func flushToServer() throws(SessionStopReason) {
        guard let server = session.server else { throw .serverLost }
        if session.toServer.flush(to: server.fd) == .broken { try serverStoppedReading() }
    }

    // MARK: From the server

    final func serverReady(_ ready: IOReadiness) {
        perform { () throws(SessionStopReason) in
            if ready.contains(.write) { try flushToServer() }
            if ready.contains(.read), session.server?.interest.contains(.read) == true { try readServer() }
        }
    }

    private func readServer() throws(SessionStopReason) {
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
            guard let step = session.serverTLS?.decrypt(bytes) else { return try handlePlaintext(bytes) }
            guard !step.hasFailed else { throw .serverLost }
            if !step.answer.isEmpty, session.toServer.write(step.answer, to: server.fd) == .broken {
                try serverStoppedReading()
            }
            if !step.plain.isEmpty { try handlePlaintext(step.plain) }
            if step.isClosed { try serverEnded() }
        }
    }

    private func handlePlaintext(_ bytes: Bytes) throws(SessionStopReason) {
        guard rebinding != nil else { return try handle(fromServer: bytes) }
        try rebind { rebinding throws(FatalClientError) in try rebinding.handle(fromServer: bytes) }
    }

    private func serverEnded() throws(SessionStopReason) {
        guard isRelaying else { throw .serverLost }
        // A reply is still held back. The end of file is read again after that reply has been forwarded.
        guard withheld == nil else { return }
        if let tls = session.clientTLS, session.toClient.write(tls.close(), to: session.client.fd) != .goOn {
            throw .clientLost
        }
        session.toClient.isEnding = true
        try flushToClient()
    }

    /// Sends a reply to the client, or holds it back if it may acknowledge a commit that a cancel request has
    /// affected. Every reply must go through this function, so that none bypasses that check.
    final func send(
        toClient bytes: Bytes, risk: CommitAcknowledgementRisk = .none, beginsMessage: Bool = true
    ) throws(SessionStopReason) {
        if risk == .cancelledWait { session.holdAfterCancelledWait() }
        let mustWait = risk != .none && session.mustHoldReplies
        if mustWait, withheld == nil { withheld = WithheldReplies(beginsMessage: beginsMessage) }
        guard withheld != nil else {
            if session.cancelHold != nil { session.endCancelHoldIfOver() }
            return try write(toClient: bytes)
        }
        withheld?.bytes += bytes
        if mustWait { session.holdBack() }
    }

    final func passOnWithheld() {
        perform { () throws(SessionStopReason) in
            try withheld.take()?.bytes.lend { bytes throws(SessionStopReason) in try write(toClient: bytes) }
        }
    }

    private func write(toClient bytes: Bytes) throws(SessionStopReason) {
        guard session.toClient.write(bytes, to: session.client.fd, through: session.clientTLS) == .goOn else {
            throw .clientLost
        }
    }

    private func flushToClient() throws(SessionStopReason) {
        guard session.toClient.flush(to: session.client.fd) == .goOn else { throw .clientLost }
        if session.toClient.hasEnded { throw .finished }
    }
}

extension [UInt8] {
    /// Calls `body` with the array's bytes, like `withUnsafeBytes`, but preserves the typed error
    /// `ProtocolAwareSession.SessionStopReason`.
    func lend(_ body: (Bytes) throws(ProtocolAwareSession.SessionStopReason) -> Void)
        throws(ProtocolAwareSession.SessionStopReason)
    {
        try withUnsafeBytes { bytes in
            Result { () throws(ProtocolAwareSession.SessionStopReason) in try body(bytes) }
        }.get()
    }
}

extension Session {
    var kept: KeptSession? { followed as? KeptSession }

    /// Starts to parse this session's protocol messages. `startup` is the client's startup packet.
    @discardableResult
    func follow(startup: [UInt8]) -> ProtocolAwareSession {
        let new = worker.keeper.keeps(self) ? KeptSession(self, startup: startup) : ProtocolAwareSession(self)
        followed = new
        return new
    }

    func unfollow() {
        guard let followed = followed.take() else { return }
        worker.cancelHandler.keys.forget(followed.flow.cancelKey)
    }
}
