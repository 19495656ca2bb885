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
        var target: ProxyTarget?
        var isAsked = false
    }

    private unowned let worker: Worker
    private(set) lazy var room = TLSLeg.Room()
    private lazy var policyFile = WatchedFile<TLSPolicy>(
        worker.options.runtimeDirectory + "/" + TLSPolicy.fileName, TLSPolicy.init)
    /// A server for whose certificate the proxy has no key is not tried again for a while.
    private var foreign: (target: ProxyTarget?, until: Deadline)?
    /// By database. They are read anew for each survey.
    var catalogs: [[UInt8]: DatabaseCode] = [:]
    /// Forgets what a survey has read if no switchover follows.
    private var expiry: TimerID?
    /// The primary that is about to stop, and when that was last said.
    private var hold: (epoch: UInt64, at: Instant)?
    private var barrier: Barrier?
    /// While this is set, no held statement of a TLS session goes to a server.
    private(set) var screening: CancelScreening?
    private var isExcusing = false
    /// The newest route. It stays while there is no primary.
    private var route: ProxyRoute?
    private var orders: [RunningOrder] = []
    private var questions: [ProxyQuestion: [(Admission?) -> Void]] = [:]
    private var timer: TimerID?
    private var warning = ThrottledWarning()

    init(worker: Worker) { self.worker = worker }

    var isHolding: Bool { hold != nil }
    var isAtRest: Bool { hold == nil && barrier == nil && orders.isEmpty }
    /// When a session that begins to wait now is given up.
    var nextDeadline: Deadline { BootClock.now() + max(worker.options.holdTime, Limit.shortestMove) }
    private var kept: [KeptSession] { worker.sessions.values.compactMap(\.kept) }

    // MARK: New sessions

    var isOn: Bool { worker.purpose == .writes && worker.primaryRoute?.keepsSessions == true }

    func keeps(_ session: Session) -> Bool { isOn && session.arrival == nil && !session.isPooled }

    var tlsPolicy: TLSPolicy? {
        do { return try policyFile.value() } catch {
            warning.log("TLS passes through, so its sessions can't move", [("error", "\(error)")])
            return nil
        }
    }

    func endsTLS(of session: Session) -> Bool {
        guard keeps(session), !session.passesTLS, let client = session.peer else { return false }
        if let foreign, foreign.target == session.target, !foreign.until.isPast { return false }
        return tlsPolicy?.passes(client) == false
    }

    func noteForeignCertificate(at target: ProxyTarget?) {
        foreign = (target, BootClock.now() + Limit.foreignCertificate)
    }

    /// Whether the session must not connect now, although there is a route.
    func bars(_ session: Session) -> Bool {
        hold != nil || barrier != nil && session.kept?.move?.isListener != true
    }

    var rotations: Rotations { route?.rotations ?? Rotations() }

    // MARK: Cancels

    /// The other proxies that may keep sessions.
    var peerProxies: [SocketAddress] { route?.keepsSessions == true ? route?.peerProxies ?? [] : [] }

    /// While held sessions are excused, the primary that drains takes the connections that may be cancels.
    var excusingPrimary: ProxyTarget? {
        isExcusing && worker.directive.target?.epoch == hold?.epoch ? worker.directive.target : nil
    }

    /// Whether a client that must wait has asked for TLS that this proxy will end.
    func mayFindCancel(in session: Session) -> Bool {
        guard worker.purpose == .writes, route?.keepsSessions == true, session.packet == .encryptionRequest,
            session.kept == nil, !session.isPooled, !session.passesTLS, let client = session.peer
        else { return false }
        return tlsPolicy?.passes(client) == false
    }

    private func screen(within time: Duration, then next: @escaping (_ isClear: Bool) -> Void = { _ in }) {
        screening = nil
        guard kept.contains(where: \.needsScreening) else { return }
        screening = CancelScreening(on: worker, within: time) { [unowned self] isClear in
            screening = nil
            next(isClear)
            step()
        }
    }

    private func excuse(within time: Duration) {
        isExcusing = true
        worker.admitWaiting()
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
        case .hold:
            if hold == nil { beginHold() }
            hold = (order.epoch, BootClock.now())
            (isExcusing, screening) = (false, nil)
            for session in kept { session.move?.isExcused = false }
        case .excuse: excuse(within: order.timeout)
        case .seal(let groups):
            let hasListeners = kept.contains { $0.phase == .held && $0.move?.isListener == true }
            barrier =
                groups == 0 ? nil : Barrier(groups: groups, own: hasListeners ? .random(in: 1 ... .max) : nil)
            for session in kept where session.isUnderHold {
                if session.standing == .busy { session.loseServer() }
                session.perform { session throws(KeptSession.Stop) in try session.flushNotifications() }
            }
        }
        orders.append(RunningOrder(order: order, done: done))
        step()
    }

    private func beginSurvey() {
        forgetImages()
        for session in kept where session.phase == .relaying { session.moving() }
        if let expiry { worker.loop.cancel(expiry) }
        expiry = worker.loop.after(Limit.imageAge) { [unowned self] in
            if hold == nil { forgetImages() }
        }
    }

    private func beginHold() {
        for session in kept {
            // The survey may have run into a lock or a cancel.
            if case .failure = session.move?.finding { session.move?.finding = nil }
            session.move?.sequenceReads = 0
        }
        for session in worker.sessions.values where session.isUnkept { countEnded(.passedThrough) }
    }

    private func forgetImages() {
        catalogs = [:]
        for session in kept where session.phase == .relaying { session.move = nil }
    }

    /// The worker has a new directive.
    func follow(_ directive: ProxyDirective) {
        if case .route(let new) = directive { route = new }
        guard !isAtRest, let open = directive.target(forNewSessionsAt: BootClock.now()) else { return }
        if let hold {
            // An order may overtake the route that announces the drain.
            guard open.epoch != hold.epoch || BootClock.now() > hold.at + Limit.answer else { return }
            (self.hold, catalogs) = (nil, [:])
            if open.epoch == hold.epoch { barrier = nil }
            screen(within: Limit.screening)
        }
        step()
    }

    // MARK: The work

    func wake() {
        guard timer == nil else { return }
        timer = worker.loop.after(Limit.keeperStep) { [unowned self] in
            timer = nil
            step()
        }
    }

    private func step() {
        if orders.contains(where: { $0.order.step == .survey }) { survey() }
        for session in kept where session.needsAdvance { session.perform { _ in } }
        resume()
        if !orders.isEmpty { concludeOrders() }
        if !orders.isEmpty || barrier?.target != nil || kept.contains(where: \.isUnderWay) { wake() }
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
            let tally = SessionTally(of: worker.sessions.values, forSurvey: running.order.step == .survey)
            let isDone =
                switch running.order.step {
                case .survey:
                    !sessions.contains { $0.isUnsurveyed && ($0.isQuiet || $0.phase == .reading) }
                        && (tally.busy == 0 || waited > Limit.answer)
                case .hold: tally.busy == 0
                case .excuse: screening == nil
                case .seal: !sessions.contains { $0.phase == .flushing }
                }
            guard isDone || waited >= running.order.timeout else { return false }
            running.done(tally)
            return true
        }
    }

    /// Sessions whose clients wait go first. The others follow a few at a time.
    private func resume() {
        let now = BootClock.now()
        let target = hold == nil ? worker.directive.target(forNewSessionsAt: now) : nil
        if barrier?.target == nil { barrier?.target = target }
        let underWay = kept.filter(\.isUnderWay)
        let isAwaited = { (session: KeptSession) in
            !session.unsent.isEmpty || session.move?.isListener == true
        }
        var room = underWay.contains(where: isAwaited) ? 0 : Limit.resumptions
        room -= underWay.count { $0.phase != .detached }
        for session in underWay {
            guard let move = session.move else { continue }
            if move.isListener, barrier?.own == nil || target != nil && barrier?.target != target {
                session.giveUp(.notifications)
            } else if now >= move.giveUpAt {
                session.giveUp(.timeout)
            } else if let target, session.phase == .detached, now >= move.retryAt, !bars(session.session) {
                if move.retryAt == .zero { move.giveUpAt = nextDeadline }
                guard isAwaited(session) || room > 0 else { continue }
                room -= 1
                session.resume(at: target)
            }
        }
        passBarrier()
    }

    private func passBarrier() {
        guard let barrier, let target = barrier.target, !barrier.isAsked,
            !kept.contains(where: { $0.isUnderWay && $0.move?.isListener == true && $0.phase != .listening })
        else { return }
        self.barrier?.isAsked = true
        let question = ProxyQuestion(
            epoch: target.epoch, .barrier(groups: barrier.groups, arrived: barrier.own))
        ask(question) { [unowned self] answer in
            self.barrier = nil
            for session in kept where session.phase == .listening {
                guard answer == .passed(isInTime: true) else {
                    session.giveUp(.notifications)
                    continue
                }
                session.perform { $0.arrive() }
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
        ask(question) { [unowned self] answer in
            var admission: Admission?
            if case .admission(let end, let verifier) = answer {
                admission = Admission(historyEnd: end, verifier: verifier)
            }
            for done in questions.removeValue(forKey: question) ?? [] { done(admission) }
        }
    }

    /// Asks the primary's agent for a bounded time. The answer is nil when none came.
    private func ask(_ question: ProxyQuestion, _ answered: @escaping (ProxyAnswer?) -> Void) {
        let (worker, callback) = (worker, Callback(answered: answered))
        worker.cancelHandler.loop.post {
            worker.cancelHandler.ask(question, until: .after(Limit.cancel)) { answer in
                worker.loop.post { callback.answered(answer) }
            }
        }
    }

    /// `@unchecked Sendable`: made on the worker's thread, and called there.
    private struct Callback: @unchecked Sendable {
        let answered: (ProxyAnswer?) -> Void
    }

    // MARK: Reporting

    func countEnded(_ obstacle: SessionObstacle) {
        worker.counters.ended.withLock { $0[obstacle, default: 0] += 1 }
    }

    func log(_ dialogue: Dialogue) {
        guard let failure = dialogue.failures.first(where: { $0.obstacle != nil }) else { return }
        warning.log("a session can't move", [("sqlstate", failure.state), ("error", failure.message)])
    }

    func log(refusal: Frame) {
        warning.log(
            "the primary refuses a session that moves",
            [("sqlstate", refusal.field("C")), ("error", refusal.field("M"))])
    }
}

extension KeptSession {
    /// It has left its server and not arrived at the next.
    fileprivate var isUnderWay: Bool {
        switch phase {
        case .greeting, .relaying, .reading, .held, .flushing: false
        case .detached, .asking, .connecting, .loggingIn, .restoring, .listening: true
        }
    }

    fileprivate var isUnsurveyed: Bool {
        move != nil && move?.prospect == nil && (phase == .relaying || phase == .reading)
    }

    fileprivate var needsAdvance: Bool {
        phase == .held
            ? !isUnderHold : phase == .relaying && (isUnderHold || move?.isWanted == true || !unsent.isEmpty)
    }
}
