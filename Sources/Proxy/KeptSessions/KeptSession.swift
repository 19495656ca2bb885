internal import Platform

/// A client session whose state the proxy tracks, so that it can *move* the session to another primary
/// without disconnecting the client (docs/internals/sessions.md). This file decides which bytes are relayed,
/// and which wait for a move.
///
/// Before a move, the proxy *holds* the session, which means that it delays the client's next transaction. It
/// also reads the session's *image*: its settings, prepared statements and `LISTEN` channels. A *listener* is
/// a session that has such channels.
final class KeptSession: ProtocolAwareSession {
    /// The step that the session has reached, from normal relaying through the steps of a move.
    enum Phase: Equatable {
        case relaying
        /// The proxy is restoring a prepared statement that the client's next message uses.
        case preparing
        /// The proxy is querying the server for the session's state (its image).
        case reading
        /// The session's image is complete, and the proxy delays the client's messages.
        case held
        /// The proxy is fetching the last notifications for a held session that has run `LISTEN`.
        case flushing
        /// The session has lost or closed its server connection. It waits for a primary, and then for its
        /// turn to connect.
        case detached
        /// The proxy is asking the next primary's agent whether the session may continue on that primary.
        case asking
        case connecting
        case loggingIn
        case restoring
        /// The session has restored its `LISTEN` channels, and waits until all other listeners have done the
        /// same.
        case listening
    }

    var phase = Phase.relaying
    var transcript = SessionProtocolState()
    /// The client's startup packet, which the proxy sends again to log in at the next primary.
    let startup: [UInt8]
    let isReplication: Bool
    let isEncrypted: Bool
    /// The bytes that the client has sent and that the proxy has not yet forwarded to a server.
    var unsent: [UInt8] = []
    /// The time at which the proxy last relayed a reply from the server to the client.
    var answeredAt = BootClock.now()
    /// The state of a move that is being prepared or is in progress, or nil if there is none.
    var move: SessionMoveState?
    var preparation: StatementRestoration?
    /// Whether the proxy has sent the server a Flush, to get the outstanding replies that must arrive before
    /// the client's next message can be forwarded.
    var hasAskedForFlush = false
    /// Parses the rest of a batch of messages that the proxy has answered with a cancellation error. It is
    /// nil unless the proxy is waiting for the Sync that ends this batch.
    var cancelledBatch: FrameReader?
    /// The cluster's counts of secret and password rotations at the time when the client logged in.
    let rotations: CredentialRotationCounts

    var keeper: SessionKeeper { session.worker.keeper }

    /// Creates the tracking state for `session`, whose startup packet is `startup`.
    ///
    /// - Parameter record: The state that the proxy saved for this session before it re-executed itself, or
    ///   nil for a new session.
    init(_ session: Session, startup: [UInt8], record: KeptSessionRecord? = nil) {
        self.startup = startup
        isReplication =
            StartupPacket.parse(startup) == .packet(.init(kind: .replication, length: startup.count))
        isEncrypted = record?.isEncrypted ?? (session.clientTLS != nil)
        rotations = record?.rotations ?? session.worker.keeper.rotations
        if let record { transcript = record.transcript }
        super.init(session)
    }

    override var flow: ProtocolMessageTracker {
        get { transcript.flow }
        set { transcript.flow = newValue }
    }

    override var isRelaying: Bool { phase == .relaying }
    override var hasPassedAll: Bool { unsent.isEmpty }
    /// Whether the proxy keeps reading from the client. It reads a held client too, up to a limit, so that it
    /// notices when the client closes the connection.
    override var hasRoomForClient: Bool { unsent.count < ProxyLimits.statementBytes }

    /// Whether the proxy keeps reading from the server, into a limited buffer, although the client has not
    /// read the earlier results. Otherwise a slow client would delay a switchover or the proxy's own queries.
    override var takesUnreadResults: Bool {
        guard session.toClient.isBlocked, !session.toClient.isEnding else { return false }
        return session.toClient.pending.count < ProxyLimits.unreadBytes
            && (phase != .relaying || keeper.isHolding && keeper.unreadBytes < ProxyLimits.allUnreadBytes)
    }

    override func advance() throws(SessionStopReason) {
        if move != nil || keeper.isHolding || !unsent.isEmpty { try followOrders() }
    }

    override func handleCancel() -> Bool { !cancelHeldStatement() }
    override func loseServer() { leaveServer() }
    override func serverStoppedReading() throws(SessionStopReason) { throw .serverLost }

    override func serverFailed() {
        if phase == .relaying, !keeper.isHolding { session.end() } else { leaveServer() }
    }

    override func giveUp(_ obstacle: SessionObstacle?) {
        if let obstacle, session.followed === self { keeper.countEnded(obstacle) }
        super.giveUp(obstacle)
    }

    // MARK: From the client

    override func notePassed(_ bytes: Bytes) { _ = transcript.handleClientBytes(bytes) }

    override func handle(fromClient given: Bytes) throws(SessionStopReason) {
        let bytes = try skipCancelledBatch(in: given)
        if phase == .relaying, unsent.isEmpty { return try pass(bytes) }
        unsent += bytes
        if unsent.first == UInt8(ascii: "X") { throw .clientLost }
    }

    /// Forwards the client's bytes to the server, up to the first message that must wait. The remaining bytes
    /// are appended to `unsent`.
    private func pass(_ bytes: Bytes, passingOne: Bool = false) throws(SessionStopReason) {
        let count = transcript.handleClientBytes(bytes, holding: isUnderHold, passingOne: passingOne)
        if transcript.needsLostStatement { throw .obstacle(.statement) }
        if count < bytes.count { unsent += bytes[count...] }
        guard count > 0 else { return }
        move?.finding = nil
        hasAskedForFlush = false
        try send(toServer: Bytes(rebasing: bytes[..<count]))
    }

    func passUnsent(passingOne: Bool = false) throws(SessionStopReason) {
        if flow.isLoggedIn { try requireClient() }
        try exchange(&unsent, with: []).lend { bytes throws(SessionStopReason) in
            try pass(bytes, passingOne: passingOne)
        }
    }

    // MARK: From the server

    override func handle(fromServer bytes: Bytes) throws(SessionStopReason) {
        guard phase == .relaying else { return try handleOwnReplies(bytes) }
        answeredAt = BootClock.now()
        if session.toClient.isBlocked, keeper.isHolding { keeper.unreadBytes += bytes.count }
        try super.handle(fromServer: bytes)
    }

    override func read(fromServer bytes: Bytes) -> CommitAcknowledgementRisk {
        transcript.handleServerBytes(bytes)
    }
}
