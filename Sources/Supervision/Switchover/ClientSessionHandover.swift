import Consensus

/// The state machine that moves client sessions off the primary before a switchover or a restart
/// (docs/internals/sessions.md: A move). With `proxy_sessions = keep`, the primary sends *orders*
/// (`SessionMoveCommand`) to the proxies, which pause their sessions and keep them open across the stop.
///
/// No safety guarantee depends on this state machine. Every wait has a timeout, and the shutdown terminates
/// any sessions that remain.
struct ClientSessionHandover: Sendable {
    /// The phases of a move, in order.
    enum Phase: Comparable, Sendable {
        /// In these phases clients still work normally. The primary counts its free connection slots
        /// (`counting`), and the proxies save the state of their sessions (`surveying`). If the proxies do
        /// not keep sessions, the only step is to terminate the idle sessions (`endingIdle`).
        case counting, surveying, endingIdle, ready
        /// In these phases new clients must wait. The proxies pause each session before its next transaction
        /// (`holding`), and let the paused sessions run briefly (`excusing`); these two phases alternate.
        /// Then the remaining sessions are terminated (`draining`), and the proxies are told that no client
        /// can commit any more (`sealing`).
        case holding, excusing, draining, sealing, done
    }

    /// The number of idle sessions from which they are disconnected before the shutdown. With this many,
    /// clients would notice the time that the backends take to exit.
    static let idleSessionThreshold = 50
    /// The timeout of one order to save the state of the sessions. The order is repeated as long as the
    /// proxies make progress.
    private static let surveyTime = Duration.seconds(15)
    /// How long sessions stay paused while a transaction is still open. The paused sessions then run for
    /// `excuseTime`, because the open transaction may be waiting for one of them.
    private static let holdTime = Duration.seconds(1)
    private static let excuseTime = Duration.milliseconds(100)
    /// The timeout of the order that lets the paused sessions run. Before they run, the proxies read the
    /// waiting TLS connections, which may carry cancel requests.
    private static let screeningTime = Duration.milliseconds(300)
    /// The longest time at the end of the drain period that is reserved for the sessions that no proxy keeps.
    /// They get this time even if the kept sessions are still busy.
    private static let lastTime = Duration.milliseconds(500)

    let isRestart: Bool
    private let isCrowded: Bool
    private(set) var phase: Phase
    /// When the first step of the move was started, or nil before that.
    private(set) var begunAt: Instant?
    private(set) var drainEnd: Instant?
    private var holdEnd = Instant.distantPast
    private var slots: [FreeConnectionSlots] = []
    /// The members whose proxies have answered every order so far, or nil before the first order. A member
    /// that misses an answer gets no more orders, so that clients do not wait for it twice.
    private var responsiveMembers: [MemberID]?
    private var unfinished: (members: [MemberID], sessions: Int)?
    private var groups = 0
    private var isSealed = false
    private var awaited: (order: SessionMoveCommand, until: Instant)?
    private var pausedUntil: Instant?

    /// Nil when there is nothing to do before the stop.
    init?(isRestart: Bool, keepsSessions: Bool, idleSessions: Int) {
        (self.isRestart, isCrowded) = (isRestart, idleSessions >= Self.idleSessionThreshold)
        guard keepsSessions || isCrowded else { return nil }
        phase = keepsSessions ? .counting : .endingIdle
    }

    var isClosed: Bool { drainEnd != nil }
    var isPreparing: Bool { phase < .ready }
    var wake: Instant? { awaited?.until ?? pausedUntil }

    // MARK: Next steps

    /// Returns the order to send to the proxies now, or nil if none is due.
    ///
    /// - Parameter reachable: All reachable members, each of which may run a proxy.
    func order(_ number: UInt64, epoch: Term, reachable: [MemberID], at now: Instant) -> SessionMoveCommand? {
        guard wake == nil else { return nil }
        func order(_ step: SessionMoveCommand.Step, within timeout: Duration, to members: [MemberID]? = nil)
            -> SessionMoveCommand
        {
            let members = members ?? (responsiveMembers ?? reachable).filter(reachable.contains)
            return SessionMoveCommand(
                number: number, epoch: epoch, step: step, members: members, timeout: timeout)
        }
        switch phase {
        case .surveying:
            var survey = order(.survey(parks: isCrowded), within: Self.surveyTime, to: unfinished?.members)
            if unfinished == nil {
                survey.slots = slots.map {
                    FreeConnectionSlots(
                        role: $0.role, database: $0.database, count: $0.count / max(1, reachable.count))
                }
            }
            return survey
        case .holding:
            let left = max(.zero, holdEnd - now)
            // The last pause takes all of the remaining time, so that it is long enough to finish the
            // transactions that sessions began while they were allowed to run.
            return order(.hold, within: left < Self.holdTime * 2 ? left : Self.holdTime)
        case .excusing: return order(.excuse, within: Self.screeningTime)
        case .sealing: return order(.seal(groups: groups, isRestart: isRestart), within: Self.holdTime)
        case .counting, .endingIdle, .ready, .draining, .done: return nil
        }
    }

    func clientStep(at now: Instant) -> ClientDrainStep? {
        switch phase {
        case .counting: .count
        case .endingIdle: .endIdle
        case .draining: .drain(restOfDrain(at: now))
        case .surveying, .ready, .holding, .excusing, .sealing, .done: nil
        }
    }

    /// Returns how much longer the shutdown may wait for open transactions. The result is zero once the
    /// proxies were told that no client can commit any more (the phase `sealing`).
    func restOfDrain(at now: Instant) -> Duration {
        isSealed ? .zero : max((drainEnd ?? now) - now, Self.excuseTime)
    }

    // MARK: Events

    mutating func began(at now: Instant) { begunAt = begunAt ?? now }

    mutating func gave(_ order: SessionMoveCommand, at now: Instant) {
        responsiveMembers = responsiveMembers ?? order.members
        awaited = (order, now + order.timeout + SessionMoveCommand.margin * 2)
    }

    mutating func answered(_ number: UInt64, by answers: [SessionMoveReply], at now: Instant) {
        guard let (order, _) = awaited, order.number == number else { return }
        awaited = nil
        responsiveMembers?.removeAll { member in
            order.members.contains(member) && !answers.contains { $0.member == member }
        }
        switch order.step {
        case .survey(let parks):
            let (left, before) = (answers.reduce(0) { $0 + $1.unread }, unfinished?.sessions ?? .max)
            unfinished = (answers.filter { $0.unread > 0 }.map(\.member), left)
            if !parks || left == 0 || left >= before { phase = .ready }
        case .hold:
            let isBusy = answers.contains { $0.busy > 0 }
            groups = answers.reduce(0) { $0 + $1.groups }
            phase = isBusy || groups > 0 ? .draining : .done
            if isBusy, now < holdEnd, order.timeout == Self.holdTime { phase = .excusing }
        case .excuse: (phase, pausedUntil) = (.holding, now + Self.excuseTime)
        case .seal: (phase, isSealed) = (.done, true)
        }
    }

    /// Advances the phase after `step` has finished, even if it failed: a failed step only leaves more work
    /// for the shutdown. If the free connection slots could not be counted, the server may be full, so zero
    /// free slots are assumed.
    mutating func finished(_ step: ClientDrainStep, slots: [FreeConnectionSlots]) {
        switch (step, phase) {
        case (.count, .counting):
            (phase, self.slots) = (.surveying, slots.isEmpty ? [FreeConnectionSlots(count: 0)] : slots)
        case (.endIdle, .endingIdle): phase = .done
        case (.drain, .draining): phase = .sealing
        default: break
        }
    }

    mutating func close(draining time: Duration, at now: Instant) {
        guard phase == .ready else { return }
        (phase, drainEnd, holdEnd) = (.holding, now + time, now + time - min(time / 5, Self.lastTime))
    }

    mutating func expire(at now: Instant) {
        if let (order, until) = awaited, now >= until { answered(order.number, by: [], at: now) }
        if let pausedUntil, now >= pausedUntil { self.pausedUntil = nil }
    }
}
