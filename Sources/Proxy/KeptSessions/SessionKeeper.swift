internal import Platform
internal import Synchronization

/// Carries out the agents' orders for the kept sessions of one worker, and brings those to the next primary
/// (docs/internals/sessions.md: A move). Used on the worker's thread only.
final class SessionKeeper {
    /// What the next primary's agent says of a role and a former primary.
    struct Admission {
        /// Where the history leaves the former primary's WAL; nil when it is not known to have that WAL.
        let historyEnd: UInt64?
        let verifier: Verifier?
    }

    private struct RunningOrder {
        let order: SessionOrder
        let began = BootClock.now()
        let done: @Sendable (SessionTally) -> Void
    }

    /// No session gets to the next primary before all listeners are there.
    private struct Barrier {
        let groups: Int
        /// Names this worker's listeners, if it has any.
        let own: UInt64?
        let isRestart: Bool
        var target: ProxyTarget?
        /// How many listeners are still on their way, and since when.
        var missing = (count: Int.max, since: Instant.zero)
        var isAsked = false
    }

    private unowned let worker: Worker
    private lazy var newcomers = Newcomers(worker: worker)
    /// By database. They are read anew for each survey.
    var catalogs: [[UInt8]: DatabaseCode] = [:]
    /// Forgets what a survey has read if no switchover follows.
    private var expiry: TimerID?
    /// The sessions of an application have the same statements, which are kept once.
    private var texts: Set<[UInt8]> = []
    /// The primary whose idle sessions give up their servers, and come back only for their clients.
    private var parkingEpoch: UInt64?
    /// The primary that is about to stop, when that was last said, and whether its route has said so too.
    private var hold: (epoch: UInt64, at: Instant, isClosed: Bool)?
    /// What was taken from servers under this hold for clients that do not read.
    var unreadBytes = 0
    /// Idle sessions stay away until then.
    private var calmAt = Instant.zero
    private var barrier: Barrier?
    /// While this is set, no held statement of a TLS session goes to a server.
    private(set) var screening: ProxyPoll?
    private var isExcusing = false
    private var orders: [RunningOrder] = []
    private var questions: [ProxyQuestion: [(Admission?) -> Void]] = [:]
    private var timer: (id: TimerID, at: Instant)?
    private var warning = ThrottledWarning()

    init(worker: Worker) { self.worker = worker }

    var isHolding: Bool { hold != nil }
    var isAtRest: Bool { hold == nil && barrier == nil && orders.isEmpty }
    var isParking: Bool { parkingEpoch != nil }
    var isBetweenMoves: Bool { hold == nil && expiry == nil }
    /// When a session whose client begins to wait now is given up.
    private var nextDeadline: Deadline { BootClock.now() + max(worker.options.holdTime, Limit.shortestMove) }
    private var route: ProxyRoute? { worker.newestRoute }
    private var kept: [KeptSession] { worker.sessions.values.compactMap(\.kept) }

    // MARK: New sessions

    var isOn: Bool { worker.purpose == .writes && worker.primaryRoute?.keepsSessions == true }

    func keeps(_ session: Session) -> Bool { isOn && session.arrival == nil && !session.isPooled }

    /// Whether a new client may take a connection slot now. If not, it is taken up again later.
    func admits(_ session: Session, with startup: [UInt8]) -> Bool {
        !keeps(session) || newcomers.admit(session, with: startup)
    }

    /// Whether the session must not connect now, although there is a route.
    func bars(_ session: Session) -> Bool {
        hold != nil || barrier != nil && session.kept?.move?.isListener != true
    }

    var rotations: Rotations { route?.rotations ?? Rotations() }

    func shared(_ text: [UInt8]) -> [UInt8] { texts.insert(text).memberAfterInsert }

    // MARK: Cancels

    /// The other proxies that may keep sessions.
    var peerProxies: [SocketAddress] { route?.keepsSessions == true ? route?.peerProxies ?? [] : [] }

    /// While held sessions are excused, the primary that drains takes the connections that may be cancels.
    var excusingPrimary: ProxyTarget? {
        isExcusing && worker.directive.target?.epoch == hold?.epoch ? worker.directive.target : nil
    }

    /// Whether a client that must wait has asked for TLS that this proxy will end.
    func mayFindCancel(in session: Session) -> Bool {
        worker.purpose == .writes && route?.keepsSessions == true && session.wantsTLS
            && worker.tls.mayTerminate(session, for: nil)
    }

    private func screen(within time: Duration, then next: @escaping (_ isClear: Bool) -> Void = { _ in }) {
        screening = nil
        guard kept.contains(where: \.needsScreening) else { return }
        screening = ProxyPoll(for: UnreadConnections.key, on: worker, every: Limit.keeperStep, within: time) {
            [unowned self] isClear in
            screening = nil
            next(isClear)
            step()
        }
    }

    private func excuse(within time: Duration) {
        isExcusing = true
        worker.admitWaiting()
        for session in kept where session.phase == .detached && !session.unsent.isEmpty {
            guard let target = excusingPrimary else { break }
            session.move?.drainingPrimary = target
            session.resume(at: target)
        }
        for session in kept where session.phase == .held && !session.needsScreening {
            session.move?.isExcused = true
        }
        screen(within: time) { [unowned self] isClear in
            for session in kept where isClear && session.phase == .held { session.move?.isExcused = true }
        }
    }

    // MARK: Orders

    func take(_ order: SessionOrder, _ done: @escaping @Sendable (SessionTally) -> Void) {
        guard worker.directive.target?.epoch == order.epoch else { return done(SessionTally()) }
        switch order.step {
        case .survey: if hold == nil { beginSurvey() }
        case .park:
            guard hold == nil else { break }
            // A repeated order goes on where the last has ended.
            if order.slots == nil { expireImages() } else { beginSurvey() }
            parkingEpoch = order.epoch
        case .hold:
            if hold == nil { beginHold() }
            let now = BootClock.now()
            hold = (order.epoch, now, worker.directive.target(forNewSessionsAt: now) == nil)
            (isExcusing, screening) = (false, nil)
            for session in kept { session.move?.isExcused = false }
        case .excuse: excuse(within: order.timeout)
        case .seal(let groups, let isRestart):
            let hasListeners = kept.contains { $0.phase == .held && $0.move?.isListener == true }
            let own: UInt64? = hasListeners ? .random(in: 1 ... .max) : nil
            barrier = groups == 0 ? nil : Barrier(groups: groups, own: own, isRestart: isRestart)
            for session in kept where session.isUnderHold {
                if session.standing == .busy { session.loseServer() }
                session.perform { () throws(KeptSession.Stop) in try session.flushNotifications() }
            }
        }
        orders.append(RunningOrder(order: order, done: done))
        step()
    }

    private func beginSurvey() {
        forgetImages()
        for session in kept where session.phase == .relaying { session.moving() }
        expireImages()
    }

    private func expireImages() {
        if let expiry { worker.loop.cancel(expiry) }
        expiry = worker.loop.after(Limit.imageAge) { [unowned self] in
            (expiry, parkingEpoch) = (nil, nil)
            if hold == nil { forgetImages() }
            step()
        }
    }

    private func beginHold() {
        if let timer = expiry.take() { worker.loop.cancel(timer) }
        (parkingEpoch, unreadBytes) = (nil, 0)
        for session in kept {
            // The survey may have run into a lock or a cancel.
            if case .failure = session.move?.finding { session.move?.finding = nil }
            session.move?.sequenceReads = 0
        }
        for session in worker.sessions.values where session.isUnkept { countEnded(.passedThrough) }
    }

    private func forgetImages() {
        (catalogs, texts) = ([:], [])
        for session in kept where session.phase == .relaying { session.move = nil }
    }

    /// The worker has a new directive.
    func follow(_ directive: ProxyDirective) {
        guard let open = directive.target(forNewSessionsAt: BootClock.now()) else {
            hold?.isClosed = true
            return
        }
        // The switchover has become a failover.
        if open.epoch != parkingEpoch { parkingEpoch = nil }
        guard !isAtRest || timer != nil else { return }
        if let hold {
            // An order may overtake the route that announces the drain.
            guard open.epoch != hold.epoch || hold.isClosed || BootClock.now() > hold.at + Limit.answer else {
                return
            }
            (self.hold, catalogs, texts, calmAt) = (nil, [:], [], .after(Limit.headStart))
            if open.epoch == hold.epoch, barrier?.isRestart != true { barrier = nil }
            screen(within: Limit.screening)
        }
        step()
    }

    // MARK: The work

    func wake(after pause: Duration = Limit.keeperStep) {
        let time = Deadline.after(pause)
        guard timer.map({ time < $0.at }) ?? true else { return }
        if let timer { worker.loop.cancel(timer.id) }
        let id = worker.loop.at(time) { [unowned self] in
            timer = nil
            step()
        }
        timer = (id, time)
    }

    private func step() {
        if orders.contains(where: \.order.step.isSurvey) { survey() }
        for session in kept where session.needsAdvance { session.perform {} }
        let underWay = kept.filter(\.isUnderWay)
        resume(underWay)
        if !orders.isEmpty { concludeOrders() }
        if !orders.isEmpty || barrier?.target != nil || underWay.contains(where: { $0.phase != .detached }) {
            wake()
        } else if !underWay.isEmpty {
            wake(after: Limit.slowKeeperStep)
        }
    }

    /// Reads a few idle sessions at a time, so that busy ones are not slowed down.
    private func survey() {
        let unread = kept.filter { $0.isUnsurveyed }
        var room = Limit.readings - unread.count { $0.phase == .reading }
        for session in unread where session.phase == .relaying && session.move?.isWanted == false {
            if session.isQuiet {
                guard room > 0 else { continue }
                room -= 1
            }
            session.move?.isWanted = true
        }
    }

    private func concludeOrders() {
        let (now, sessions) = (BootClock.now(), kept)
        orders.removeAll { running in
            let waited = now - running.began
            let tally = SessionTally(of: worker.sessions.values, forSurvey: running.order.step.isSurvey)
            let isDone =
                switch running.order.step {
                case .survey: tally.unread == 0 && (tally.busy == 0 || waited > Limit.answer)
                case .park: tally.unread == 0
                case .hold: tally.busy == 0
                case .excuse: screening == nil
                case .seal: !sessions.contains { $0.phase == .flushing }
                }
            guard isDone || waited >= running.order.timeout else { return false }
            running.done(tally)
            return true
        }
    }

    /// Sessions that somebody waits for go at once. The others follow a few at a time, and none waits long
    /// for another.
    private func resume(_ underWay: [KeptSession]) {
        let now = BootClock.now()
        let target = hold == nil ? worker.directive.target(forNewSessionsAt: now) : nil
        if barrier?.target == nil { barrier?.target = target }
        let wanted = underWay.isEmpty ? [] : worker.cancelHandler.slots.wanted
        var running = underWay.count { $0.phase != .detached && now < $0.moving().triedAt + Limit.resumption }
        let room = isParking || now < calmAt ? 0 : Limit.resumptions
        for session in underWay {
            let move = session.moving()
            let isAwaited = !session.unsent.isEmpty || move.isListener
            move.giveUpAt = isAwaited ? min(move.giveUpAt, nextDeadline) : .never
            if move.isListener, barrier?.own == nil || target != nil && barrier?.target != target {
                session.giveUp(.notifications)
            } else if now >= move.giveUpAt {
                session.giveUp(.timeout)
            } else if let target, session.phase == .detached, now >= move.retryAt, !bars(session.session) {
                let isWanted = move.absence?.scopes.contains(where: wanted.contains) == true
                guard isAwaited || running < (isWanted ? Limit.hurriedResumptions : room) else { continue }
                if isAwaited, move.retryAt == .zero { move.giveUpAt = nextDeadline }
                running += 1
                session.resume(at: target)
            }
        }
        passBarrier()
    }

    private func passBarrier() {
        guard let barrier, let target = barrier.target, !barrier.isAsked else { return }
        let missing = kept.filter { $0.isUnderWay && $0.move?.isListener == true && $0.phase != .listening }
        if missing.count < barrier.missing.count {
            self.barrier?.missing = (missing.count, BootClock.now())
        } else if barrier.missing.since.elapsed > Limit.listenerStall {
            for session in missing { session.giveUp(.notifications) }
        }
        guard missing.isEmpty else { return }
        self.barrier?.isAsked = true
        let question = ProxyQuestion(
            epoch: target.epoch, .barrier(groups: barrier.groups, arrived: barrier.own))
        worker.ask(question) { [unowned self] answer in
            self.barrier = nil
            for session in kept where session.phase == .listening {
                guard answer == .passed(isInTime: true) else {
                    session.giveUp(.notifications)
                    continue
                }
                session.perform { session.arrive() }
            }
            worker.admitWaiting()
            step()
        }
    }

    /// Asks once for all sessions that want the same meanwhile. The answer is nil when none came.
    func ask(role: [UInt8], since: UInt64, at epoch: UInt64, _ done: @escaping (Admission?) -> Void) {
        let question = ProxyQuestion(epoch: epoch, .admission(role: role.hexadecimal, since: since))
        questions[question, default: []].append(done)
        guard questions[question]?.count == 1 else { return }
        worker.ask(question) { [unowned self] answer in
            var admission: Admission?
            if case .admission(let end, let verifier) = answer {
                admission = Admission(historyEnd: end, verifier: verifier)
            }
            for done in questions.removeValue(forKey: question) ?? [] { done(admission) }
        }
    }

    // MARK: Reporting

    func countEnded(_ obstacle: SessionObstacle) {
        worker.counters.ended.withLock { $0[obstacle, default: 0] += 1 }
    }

    func log(_ dialogue: Dialogue) {
        guard let failure = dialogue.failures.first(where: { $0.obstacle != nil }) else { return }
        warning.log(
            "a client session can't be moved to a new primary, because the proxy's query to read or "
                + "restore the session's state failed",
            [("sqlstate", failure.state), ("error", failure.message)])
    }

    func log(refusal: Frame) {
        warning.log(
            "a client session could not be moved to the primary, because the primary refused its login",
            [("sqlstate", refusal.field("C")), ("error", refusal.field("M"))])
    }
}

extension KeptSession {
    /// It has left its server and not arrived at the next.
    fileprivate var isUnderWay: Bool {
        switch phase {
        case .relaying, .preparing, .reading, .held, .flushing: false
        case .detached, .asking, .connecting, .loggingIn, .restoring, .listening: true
        }
    }

    fileprivate var isUnsurveyed: Bool {
        move != nil && move?.prospect == nil && (phase == .relaying || phase == .reading)
    }

    var awaitsSurvey: Bool { isUnsurveyed && (isQuiet || phase == .reading) }

    fileprivate var needsAdvance: Bool {
        phase == .held
            ? !isUnderHold : phase == .relaying && (isUnderHold || move?.isWanted == true || !unsent.isEmpty)
    }
}
