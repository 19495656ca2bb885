import Consensus

/// How sessions leave the primary in a switchover or a restart (docs/internals/sessions.md: A move).
///
/// No rule of the protocol depends on it. Each wait has an end, and the stop ends whatever sessions are left.
struct SessionMove: Sendable {
    enum Phase: Comparable, Sendable {
        /// While clients go on. Without kept sessions there is only `endingIdle`.
        case counting, surveying, endingIdle, ready
        /// New clients are held. The first two take turns.
        case holding, excusing, draining, sealing, done
    }

    /// From so many idle sessions on, clients would notice the time that their processes take to exit.
    static let crowd = 50
    /// For one order. It is repeated while the proxies get on.
    private static let surveyTime = Duration.seconds(15)
    /// Held sessions are excused after this time, and then for so long, in case a transaction waits for one.
    private static let holdTime = Duration.seconds(1)
    private static let excuseTime = Duration.milliseconds(100)
    /// Before that the proxies read the waiting TLS connections, which may carry cancels.
    private static let screeningTime = Duration.milliseconds(300)
    /// The sessions that no proxy keeps get the last of the drain, whatever the others do.
    private static let lastTime = Duration.milliseconds(500)

    let isRestart: Bool
    private let isCrowded: Bool
    private(set) var phase: Phase
    /// When the first step was ordered.
    private(set) var begunAt: Instant?
    private(set) var drainEnd: Instant?
    private var holdEnd = Instant.distantPast
    private var slots: [FreeSlots] = []
    /// The members that have answered each order. No client waits for a silent one twice.
    private var attentive: [MemberID]?
    private var unfinished: (members: [MemberID], sessions: Int)?
    private var groups = 0
    private var isSealed = false
    private var awaited: (order: MoveOrder, until: Instant)?
    private var pausedUntil: Instant?

    /// Nil when there is nothing to do before the stop.
    init?(isRestart: Bool, keepsSessions: Bool, idleSessions: Int) {
        (self.isRestart, isCrowded) = (isRestart, idleSessions >= Self.crowd)
        guard keepsSessions || isCrowded else { return nil }
        phase = keepsSessions ? .counting : .endingIdle
    }

    var isClosed: Bool { drainEnd != nil }
    var isPreparing: Bool { phase < .ready }
    var wake: Instant? { awaited?.until ?? pausedUntil }

    // MARK: what is due

    /// - Parameter reachable: all members that may have a proxy.
    func order(_ number: UInt64, epoch: Term, reachable: [MemberID], at now: Instant) -> MoveOrder? {
        guard wake == nil else { return nil }
        func order(_ step: MoveOrder.Step, within timeout: Duration, to members: [MemberID]? = nil)
            -> MoveOrder
        {
            let members = members ?? (attentive ?? reachable).filter(reachable.contains)
            return MoveOrder(number: number, epoch: epoch, step: step, members: members, timeout: timeout)
        }
        switch phase {
        case .surveying:
            var survey = order(.survey(parks: isCrowded), within: Self.surveyTime, to: unfinished?.members)
            if unfinished == nil {
                survey.slots = slots.map {
                    FreeSlots(role: $0.role, database: $0.database, count: $0.count / max(1, reachable.count))
                }
            }
            return survey
        case .holding:
            let left = max(.zero, holdEnd - now)
            // The last round is long enough for the transactions that excused sessions have begun.
            return order(.hold, within: left < Self.holdTime * 2 ? left : Self.holdTime)
        case .excusing: return order(.excuse, within: Self.screeningTime)
        case .sealing: return order(.seal(groups: groups, isRestart: isRestart), within: Self.holdTime)
        case .counting, .endingIdle, .ready, .draining, .done: return nil
        }
    }

    func clientStep(at now: Instant) -> ClientStep? {
        switch phase {
        case .counting: .count
        case .endingIdle: .endIdle
        case .draining: .drain(restOfDrain(at: now))
        case .surveying, .ready, .holding, .excusing, .sealing, .done: nil
        }
    }

    /// What the stop has left to drain; zero once the listeners are sealed.
    func restOfDrain(at now: Instant) -> Duration {
        isSealed ? .zero : max((drainEnd ?? now) - now, Self.excuseTime)
    }

    // MARK: what has happened

    mutating func began(at now: Instant) { begunAt = begunAt ?? now }

    mutating func gave(_ order: MoveOrder, at now: Instant) {
        attentive = attentive ?? order.members
        awaited = (order, now + order.timeout + MoveOrder.margin * 2)
    }

    mutating func answered(_ number: UInt64, by answers: [MoveAnswer], at now: Instant) {
        guard let (order, _) = awaited, order.number == number else { return }
        awaited = nil
        attentive?.removeAll { member in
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

    /// A step that has failed only leaves more to the stop. A server that can't be asked may be full.
    mutating func finished(_ step: ClientStep, slots: [FreeSlots]) {
        switch (step, phase) {
        case (.count, .counting):
            (phase, self.slots) = (.surveying, slots.isEmpty ? [FreeSlots(count: 0)] : slots)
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
