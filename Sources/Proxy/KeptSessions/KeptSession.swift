internal import Platform

/// A followed session whose state the proxy also tracks, so that it can move the session to another primary
/// (docs/internals/sessions.md). This file decides which bytes are relayed, and which wait for a move.
final class KeptSession: FollowedSession {
    enum Phase: Equatable {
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

    var phase = Phase.relaying
    var transcript = Transcript()
    /// The client's first packet.
    let startup: [UInt8]
    let isReplication: Bool
    let isEncrypted: Bool
    /// What the client has sent and no server has got.
    var unsent: [UInt8] = []
    /// When the server last answered the client.
    var answeredAt = BootClock.now()
    /// The state of a move, or of its preparation.
    var move: Move?
    var preparation: StatementRestoration?
    /// The server was asked for its answers, which the client's next message waits for.
    var hasAskedForFlush = false
    /// Set while the client has yet to end a batch that the proxy has refused.
    var cancelledBatch: FrameReader?
    /// The cluster's rotations as they were at the login.
    let rotations: Rotations

    var keeper: SessionKeeper { session.worker.keeper }

    /// - Parameter record: what the proxy knew of the session before a re-exec; nil for a new session.
    init(_ session: Session, startup: [UInt8], record: KeptRecord? = nil) {
        self.startup = startup
        isReplication =
            StartupPacket.parse(startup) == .packet(.init(kind: .replication, length: startup.count))
        isEncrypted = record?.isEncrypted ?? (session.clientTLS != nil)
        rotations = record?.rotations ?? session.worker.keeper.rotations
        if let record { transcript = record.transcript }
        super.init(session)
    }

    override var flow: MessageFlow {
        get { transcript.flow }
        set { transcript.flow = newValue }
    }

    override var isRelaying: Bool { phase == .relaying }
    override var hasPassedAll: Bool { unsent.isEmpty }
    /// A client that is held is still read, so that its close is seen.
    override var hasRoomForClient: Bool { unsent.count < Limit.statementBytes }

    /// A client that is slow to read keeps neither the drain nor the proxy's own dialogues waiting.
    override var takesUnreadResults: Bool {
        guard session.toClient.isBlocked, !session.toClient.isEnding else { return false }
        return session.toClient.pending.count < Limit.unreadBytes
            && (phase != .relaying || keeper.isHolding && keeper.unreadBytes < Limit.allUnreadBytes)
    }

    override func advance() throws(Stop) {
        if move != nil || keeper.isHolding || !unsent.isEmpty { try followOrders() }
    }

    override func takeCancel() -> Bool { !cancelHeldStatement() }
    override func loseServer() { leaveServer() }
    override func serverStoppedReading() throws(Stop) { throw .serverLost }

    override func serverFailed() {
        if phase == .relaying, !keeper.isHolding { session.end() } else { leaveServer() }
    }

    override func giveUp(_ obstacle: SessionObstacle?) {
        if let obstacle, session.followed === self { keeper.countEnded(obstacle) }
        super.giveUp(obstacle)
    }

    // MARK: From the client

    override func notePassed(_ bytes: Bytes) { _ = transcript.takeFromClient(bytes) }

    override func take(fromClient given: Bytes) throws(Stop) {
        let bytes = try skipCancelledBatch(in: given)
        if phase == .relaying, unsent.isEmpty { return try pass(bytes) }
        unsent += bytes
        if unsent.first == UInt8(ascii: "X") { throw .clientLost }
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
        if flow.isLoggedIn { try requireClient() }
        try exchange(&unsent, with: []).lend { bytes throws(Stop) in try pass(bytes, passingOne: passingOne) }
    }

    // MARK: From the server

    override func take(fromServer bytes: Bytes) throws(Stop) {
        guard phase == .relaying else { return try takeOwnReplies(bytes) }
        answeredAt = BootClock.now()
        if session.toClient.isBlocked, keeper.isHolding { keeper.unreadBytes += bytes.count }
        try super.take(fromServer: bytes)
    }

    override func read(fromServer bytes: Bytes) -> ReplyRisk { transcript.takeFromServer(bytes) }
}
