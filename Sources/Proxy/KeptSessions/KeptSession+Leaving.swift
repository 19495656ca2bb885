internal import Platform

/// What a session needs only while it is about to move, or moving.
final class Move {
    /// The image, or why there is none. It is void once the client has sent anything.
    var finding: Result<SessionImage, SessionObstacle>?
    /// What the last reading found, for counts. It stays while the session goes on.
    var prospect: KeptSession.Standing?
    /// The image is read when the session is idle.
    var isWanted = false
    /// The hold does not apply until the next order.
    var isExcused = false
    var sequenceReads = 0
    /// A listener has got all notifications of the former primary.
    var isFlushed = false
    var reading: ImageReading?
    var collector = FrameCollector()

    var giveUpAt = Deadline.never
    /// The earliest time for the next attempt; 0 before the first.
    var retryAt = Instant.zero
    /// When the present attempt began.
    var triedAt = Instant.zero
    /// How often a primary had no connection slot.
    var refusals = 0
    /// Keeps new clients out of the session's connection slot.
    var absence: ConnectionSlots.Absence?
    /// The primary that drains, which takes the session back since an open transaction may wait for it.
    var drainingPrimary: ProxyTarget?
    /// The primary whose agent has agreed.
    var epoch: UInt64 = 0
    var verifier: Verifier?
    var login: RepeatedLogin?
    var restoration: Dialogue?
    var serverKey: [UInt8] = []
    var parameters: [Frame] = []

    var image: SessionImage? { try? finding?.get() }
    var isListener: Bool { image?.channels.isEmpty == false }
}

/// How a session is read, held, and taken from a primary that stops.
extension KeptSession {
    var user: [UInt8] { StartupPacket.user(in: startup) }
    private var database: [UInt8] { StartupPacket.value(of: "database", in: startup) ?? user }

    var isUnderHold: Bool { keeper.isHolding && move?.isExcused != true && !isReplication }

    /// What is known to stop a move without asking the server.
    var knownObstacle: SessionObstacle? {
        if isReplication { return .replication }
        if flow.isConfused || transcript.hasUnreadPast { return .unreadable }
        if transcript.prepared.isIncomplete { return .tooLarge }
        if flow.isLoggedIn, !transcript.login.canBeRepeated { return .login }
        if keeper.rotations.haveBothGrown(since: rotations) { return .rotated }
        if let obstacle = transcript.settings.hazards.obstacle { return obstacle }
        return transcript.settings.isIncomplete ? .tooLarge : nil
    }

    var isQuiet: Bool {
        phase == .relaying && flow.isIdle && withheld == nil && !session.toClient.isEnding
            && !session.toServer.isEnding
    }

    /// - Returns: the state of the move, which begins with this call if there was none.
    @discardableResult
    func moving() -> Move {
        let move = move ?? Move()
        self.move = move
        return move
    }

    /// Takes the steps that the keeper's orders call for.
    func followOrders() throws(Stop) {
        if phase == .held, !isUnderHold, flow.server.isBetweenMessages { phase = .relaying }
        if phase == .detached, !unsent.isEmpty {
            keeper.wake(after: keeper.isHolding ? Limit.keeperStep : .zero)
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
        move?.image?.channels.isEmpty == true && unsent.isEmpty && answeredAt.elapsed >= Limit.idleness
            && !session.mustHoldReplies
            && !worker.cancelHandler.slots.isContested(ConnectionSlots.scopes(of: startup))
    }

    /// Gives up the server before the hold, so that no client waits for that process to exit.
    private func park() throws(Stop) {
        try send(toServer: Frame("X").bytes)
        detach()
    }

    /// `lastval()` must follow its INSERT on the same server, so a client gets a moment to ask.
    private func awaitsSequenceRead(_ move: Move) throws(Stop) -> Bool {
        guard move.finding == nil else { return false }
        if unsent.isEmpty { return BootClock.now() < answeredAt + Limit.sequenceRead }
        let text = unsent.prefix(Limit.executedStatementBytes).map { $0 | 0x20 }
        guard move.sequenceReads < Limit.sequenceReads,
            ["lastval", "currval"].contains(where: { text.firstRange(of: $0.utf8) != nil })
        else { return false }
        move.sequenceReads += 1
        try passUnsent(passingOne: true)
        return true
    }

    private func beginReading(_ move: Move) throws(Stop) {
        var reading = ImageReading(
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

    /// Takes what the server says while the proxy speaks with it, and not the client.
    func takeOwnReplies(_ bytes: Bytes) throws(Stop) {
        var offset = 0
        while phase != .relaying, let piece = flow.server.next(in: bytes, at: &offset) {
            if phase == .preparing {
                try takeWhilePreparing(piece)
            } else if let move, let frame = move.collector.take(piece, limit: Limit.imageBytes) {
                try take(frame, move)
            }
        }
        if flow.server.isLost { throw .obstacle(.unreadable) }
        guard offset < bytes.count else { return }
        let rest = Bytes(rebasing: bytes[offset...])
        try send(toClient: rest, risk: transcript.takeFromServer(rest))
    }

    private func take(_ frame: Frame, _ move: Move) throws(Stop) {
        if frame.type == "A" { return try forward(frame) }
        if frame.type == "S" {
            move.parameters = move.parameters.filter { $0.texts(1) != frame.texts(1) } + [frame]
            if phase != .reading, phase != .loggingIn, phase != .restoring { try reportParameters(move) }
            return
        }
        if phase == .loggingIn || phase == .restoring { return try takeWhileResuming(frame, move) }
        if frame.isFatal { throw .serverLost }
        switch frame.type {
        case "N": break
        case "Z" where phase == .flushing: (move.isFlushed, phase) = (true, .held)
        case "Z" where move.reading?.dialogue.hasBegun != true: try forward(frame)
        default: try continueReading(frame, move)
        }
    }

    /// Tells the client of the parameters that have changed for good, and not of those that a dialogue has
    /// changed back.
    func reportParameters(_ move: Move) throws(Stop) {
        for frame in exchange(&move.parameters, with: []) where transcript.note(parameter: frame) {
            try forward(frame)
        }
    }

    func forward(_ frame: Frame) throws(Stop) {
        try frame.bytes.lend { bytes throws(Stop) in try send(toClient: bytes) }
    }

    private func continueReading(_ frame: Frame, _ move: Move) throws(Stop) {
        guard phase == .reading else { throw .obstacle(.unreadable) }
        move.reading?.dialogue.take(frame)
        guard move.reading?.dialogue.isAnswered == true, var reading = move.reading.take() else { return }
        // A cancel of the client may have hit the last COMMIT.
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

    /// No session notifies any more. The server sends what it has for a listener before it answers.
    func flushNotifications() throws(Stop) {
        guard phase == .held, move?.isListener == true else { return }
        phase = .flushing
        try send(toServer: Frame("S").bytes)
    }

    /// The server is gone, or no longer the primary.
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
            // Two logins that want a role's last slot at one moment are both refused.
            let crowding = Limit.retry * Double.random(in: 0...Double(move?.refusals ?? 0))
            move?.retryAt = BootClock.now() + Limit.retry + crowding
            detach()
        }
    }

    private func detach() {
        guard withheld == nil else { return giveUp(.transaction) }
        session.closeServer()
        session.setTimer(nil)
        (session.stage, session.cancelHold, session.toServer) = (.detached, nil, Pipe())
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
