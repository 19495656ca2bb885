internal import Platform

/// The state that a session needs only while the proxy prepares or performs its move to another primary.
///
/// The session's *image* is the state that must be restored on that primary. A *hold* delays each session's
/// next transaction during a switchover. A *listener* is a session that has run `LISTEN`.
final class SessionMoveState {
    /// The session's image, or the reason why the session cannot move. It is nil until the image has been
    /// read, and is reset to nil whenever a client message reaches the server, because that message may
    /// change the state.
    var finding: Result<SessionImage, SessionObstacle>?
    /// Whether the last reading found the session movable. Unlike `finding`, this value survives further
    /// client messages. It is used for the counts that the proxy reports.
    var prospect: KeptSession.SessionMovability?
    /// Whether the proxy should read the session's image as soon as the session is idle.
    var isWanted = false
    /// Whether this session is exempt from the hold until the agent's next order to hold.
    var isExcused = false
    /// The number of `lastval()` or `currval()` queries that were let through during the current hold.
    var sequenceReads = 0
    /// Whether this listener has received all notifications from the old primary.
    var isFlushed = false
    var reading: SessionImageReader?
    var collector = FrameCollector()

    var giveUpAt = Deadline.never
    /// The earliest time for the next attempt to connect to a primary. It is zero until an attempt has
    /// failed.
    var retryAt = Instant.zero
    /// The time at which the current attempt to connect to a primary began.
    var triedAt = Instant.zero
    /// The number of times that a primary has refused the session's login, typically for lack of a connection
    /// slot.
    var refusals = 0
    /// Reserves the session's connection slot against new clients while the session has no server. It is nil
    /// if no slot is reserved.
    var absence: ConnectionSlots.SlotReservation?
    /// The old primary, if the session is temporarily returning to it during a switchover because an open
    /// transaction may be waiting for this session. Otherwise it is nil.
    var drainingPrimary: ProxyTarget?
    /// The epoch (the number of the primary's period in office) of the primary whose agent has agreed to take
    /// the session.
    var epoch: UInt64 = 0
    var verifier: SCRAMVerifier?
    var login: RepeatedLogin?
    var restoration: InternalQuery?
    var serverKey: [UInt8] = []
    var parameters: [ProtocolMessage] = []

    var image: SessionImage? { try? finding?.get() }
    var isListener: Bool { image?.channels.isEmpty == false }
}

/// The first half of a move: the proxy reads the session's state, holds the session, and detaches it from the
/// primary that is about to stop.
extension KeptSession {
    var user: [UInt8] { StartupPacket.user(in: startup) }
    private var database: [UInt8] { StartupPacket.value(of: "database", in: startup) ?? user }

    var isUnderHold: Bool { keeper.isHolding && move?.isExcused != true && !isReplication }

    /// A reason why the session cannot move that the proxy knows without querying the server, or nil if it
    /// knows none.
    var knownObstacle: SessionObstacle? {
        if isReplication { return .replication }
        if flow.isCountUnreliable { return .unreadable }
        if transcript.prepared.isIncomplete { return .tooLarge }
        if flow.isLoggedIn, !transcript.login.canBeRepeated { return .login }
        if keeper.rotations.haveBothGrown(since: rotations) { return .rotated }
        if let obstacle = transcript.hazards.obstacle { return obstacle }
        return transcript.settings.isIncomplete ? .tooLarge : nil
    }

    var isQuiet: Bool {
        phase == .relaying && flow.isIdle && withheld == nil && !session.toClient.isEnding
            && !session.toServer.isEnding
    }

    /// Returns the state of the session's move, and creates that state if it does not exist yet.
    @discardableResult
    func moving() -> SessionMoveState {
        let move = move ?? SessionMoveState()
        self.move = move
        return move
    }

    /// Advances the session as far as the `SessionKeeper`'s current orders require: forwards waiting client
    /// messages, reads the image, holds the session, or closes its idle server connection.
    func followOrders() throws(SessionStopReason) {
        if phase == .held, !isUnderHold, flow.server.isBetweenMessages { phase = .relaying }
        if phase == .detached, !unsent.isEmpty {
            keeper.wake(after: keeper.isHolding ? ProxyLimits.keeperStep : .zero)
        }
        guard phase == .relaying else { return }
        if needsScreening, keeper.screening != nil, !isUnderHold { return }
        if !unsent.isEmpty { try passUnsent() }
        try restoreWantedStatement()
        guard isQuiet else { return }
        if keeper.isParking, mayPark { return try park() }
        let isHeld = isUnderHold
        guard isHeld || move?.isWanted == true else { return }
        let move = moving()
        if isHeld, try awaitsSequenceRead(move) { return }
        if let obstacle = knownObstacle { conclude(.failure(obstacle)) }
        switch move.finding {
        case nil: try beginReading(move)
        case .failure(let obstacle): if isHeld { throw .obstacle(obstacle) }
        case .success: if isHeld { phase = .held }
        }
    }

    private var mayPark: Bool {
        move?.image?.channels.isEmpty == true && unsent.isEmpty && answeredAt.elapsed >= ProxyLimits.idleness
            && !session.mustHoldReplies
            && !worker.cancelHandler.slots.isContested(ConnectionSlots.scopes(of: startup))
    }

    /// Closes an idle session's server connection before the hold begins, so that held clients need not wait
    /// for that server process to exit.
    private func park() throws(SessionStopReason) {
        try send(toServer: ProtocolMessage("X").bytes)
        detach()
    }

    /// Returns whether the hold must be delayed because the client may still call `lastval()` or `currval()`.
    /// These functions work only on the server that ran the `INSERT`, so the client gets a short time to send
    /// such a query, and the query is let through.
    private func awaitsSequenceRead(_ move: SessionMoveState) throws(SessionStopReason) -> Bool {
        guard move.finding == nil else { return false }
        if unsent.isEmpty { return BootClock.now() < answeredAt + ProxyLimits.sequenceRead }
        let text = unsent.prefix(ProxyLimits.executedStatementBytes).map { $0 | 0x20 }
        guard move.sequenceReads < ProxyLimits.sequenceReads,
            ["lastval", "currval"].contains(where: { text.firstRange(of: $0.utf8) != nil })
        else { return false }
        move.sequenceReads += 1
        try passUnsent(passingOne: true)
        return true
    }

    private func beginReading(_ move: SessionMoveState) throws(SessionStopReason) {
        var reading = SessionImageReader(
            transcript, user: user, epoch: session.target?.epoch ?? 0, catalog: keeper.catalogs[database])
        let request = reading.dialogue.finish()
        (move.reading, phase) = (reading, .reading)
        try send(toServer: request)
    }

    private func conclude(_ finding: Result<SessionImage, SessionObstacle>) {
        let move = moving()
        (move.finding, move.reading, move.isWanted, move.isFlushed) = (finding, nil, false, false)
        move.prospect = if case .failure(let obstacle) = finding { .unmovable(obstacle) } else { .movable }
        phase = .relaying
    }

    /// Handles bytes from the server while the proxy, rather than the client, is using the server connection.
    func handleOwnReplies(_ bytes: Bytes) throws(SessionStopReason) {
        var offset = 0
        while phase != .relaying, let piece = flow.server.next(in: bytes, at: &offset) {
            if phase == .preparing {
                try handleWhilePreparing(piece)
            } else if let move, let frame = move.collector.handle(piece, limit: ProxyLimits.imageBytes) {
                try handle(frame, move)
            }
        }
        if flow.server.isLost { throw .obstacle(.unreadable) }
        guard offset < bytes.count else { return }
        let rest = Bytes(rebasing: bytes[offset...])
        try send(toClient: rest, risk: transcript.handleServerBytes(rest))
    }

    private func handle(_ frame: ProtocolMessage, _ move: SessionMoveState) throws(SessionStopReason) {
        if frame.type == "A" { return try forward(frame) }
        if frame.type == "S" {
            move.parameters = move.parameters.filter { $0.texts(1) != frame.texts(1) } + [frame]
            if phase != .reading, phase != .loggingIn, phase != .restoring { try reportParameters(move) }
            return
        }
        if phase == .loggingIn || phase == .restoring { return try handleWhileResuming(frame, move) }
        if frame.isFatal { throw .serverLost }
        switch frame.type {
        case "N": break
        case "Z" where phase == .flushing: (move.isFlushed, phase) = (true, .held)
        case "Z" where move.reading?.dialogue.hasBegun != true: try forward(frame)
        default: try continueReading(frame, move)
        }
    }

    /// Forwards the collected ParameterStatus messages whose values differ from what the client last
    /// received. The client therefore does not see a parameter that the proxy's own queries changed and
    /// changed back.
    func reportParameters(_ move: SessionMoveState) throws(SessionStopReason) {
        for frame in exchange(&move.parameters, with: []) where transcript.note(parameter: frame) {
            try forward(frame)
        }
    }

    func forward(_ frame: ProtocolMessage) throws(SessionStopReason) {
        try frame.bytes.lend { bytes throws(SessionStopReason) in try send(toClient: bytes) }
    }

    private func continueReading(_ frame: ProtocolMessage, _ move: SessionMoveState) throws(SessionStopReason)
    {
        guard phase == .reading else { throw .obstacle(.unreadable) }
        move.reading?.dialogue.handle(frame)
        guard move.reading?.dialogue.isAnswered == true, var reading = move.reading.take() else { return }
        // The last ReadyForQuery must report an idle session. It may not if a cancel request from the client
        // interrupted the proxy's final `COMMIT`.
        guard frame.body == [UInt8(ascii: "I")] else { throw .obstacle(.unreadable) }
        keeper.log(reading.dialogue)
        try reportParameters(move)
        let step = Result { () throws(SessionObstacle) in try reading.advance() }
        if let catalog = reading.newCatalog.take() { keeper.catalogs[database] = catalog }
        switch step {
        case .failure(let obstacle): conclude(.failure(obstacle))
        case .success(var image?):
            for index in image.statements.indices {
                image.statements[index].text = image.statements[index].text.map(keeper.shared)
            }
            conclude(.success(image))
        case .success(nil):
            let request = reading.dialogue.finish()
            move.reading = reading
            try send(toServer: request)
        }
    }

    /// Sends a Sync for a held listener, because the server delivers all pending notifications before it
    /// answers. This is called when no session can send new notifications any more.
    func flushNotifications() throws(SessionStopReason) {
        guard phase == .held, move?.isListener == true else { return }
        phase = .flushing
        try send(toServer: ProtocolMessage("S").bytes)
    }

    /// Handles the loss of the server, which has failed or is no longer the primary. Depending on its phase,
    /// the session either waits for the next primary or is terminated.
    func leaveServer() {
        switch phase {
        case .relaying, .preparing:
            if phase == .relaying { finishMessage() }
            let isDrained = keeper.isHolding && flow.isLoggedIn
            giveUp(isDrained ? knownObstacle ?? .transaction : nil)
        case .reading: giveUp(.unreadable)
        case .flushing, .listening: giveUp(.notifications)
        case .held where move?.isListener == true && move?.isFlushed != true: giveUp(.notifications)
        case .held: detach()
        case .detached, .asking, .connecting, .loggingIn, .restoring:
            // If two logins compete for a role's last connection slot at the same moment, Postgres refuses
            // both. A random delay separates their retries.
            let crowding = ProxyLimits.retry * Double.random(in: 0...Double(move?.refusals ?? 0))
            move?.retryAt = BootClock.now() + ProxyLimits.retry + crowding
            detach()
        }
    }

    private func detach() {
        guard withheld == nil else { return giveUp(.transaction) }
        session.closeServer()
        session.setTimer(nil)
        (session.stage, session.cancelHold, session.toServer) = (.detached, nil, RelayBuffer())
        (phase, flow.server) = (.detached, FrameReader())
        if let move {
            (move.verifier, move.login, move.restoration, move.parameters) = (nil, nil, nil, [])
            (move.drainingPrimary, move.collector) = (nil, FrameCollector())
            if move.absence == nil, move.refusals == 0 {
                move.absence = .init(
                    from: ConnectionSlots.scopes(of: startup), in: worker.cancelHandler.slots)
            }
        }
        worker.cancelHandler.keys.note(self, as: [])
        watch()
        keeper.wake()
    }
}
