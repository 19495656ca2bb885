internal import Platform
internal import Synchronization

/// Moves the kept sessions of one proxy worker to the next primary, following the orders of the agents
/// (docs/internals/sessions.md: A move). It may be used only on the worker's thread.
///
/// A move has these steps:
/// - A *survey* reads each session's *image*, which is the state to restore. It may also *park* idle
///   sessions, which closes their server connections.
/// - The *hold* delays each session's next transaction. Held sessions may be *excused* (let through) briefly,
///   because an open transaction may be waiting for one of them.
/// - The sessions resume on the next primary. *Listeners*, the sessions that have run `LISTEN`, go first.
///
/// An *epoch* is the number that identifies one member's period as the primary.
final class SessionKeeper {
    /// The answer of the next primary's agent to the question whether a role's sessions from a former primary
    /// may continue.
    struct ResumePermission {
        /// The LSN up to which the next primary's history contains the former primary's WAL. It is nil if the
        /// next primary is not known to have that WAL.
        let historyEnd: UInt64?
        let verifier: SCRAMVerifier?
    }

    /// An agent's order that has not been answered yet, with the callback that sends the answer.
    private struct RunningOrder {
        let order: ProxySessionCommand
        let began = BootClock.now()
        let done: @Sendable (SessionTally) -> Void
    }

    /// The state of the wait for listeners. No other session may connect to the next primary until the
    /// listeners of all proxies are restored, because a listener could otherwise miss a notification.
    private struct ListenerBarrierState {
        /// The number of workers, across all proxies, that have listeners.
        let groups: Int
        /// A random ID for this worker's group of listeners, or nil if the worker has no listeners.
        let own: UInt64?
        let isRestart: Bool
        var target: ProxyTarget?
        /// The number of this worker's listeners that are not restored yet, and the time at which that number
        /// last fell.
        var missing = (count: Int.max, since: Instant.zero)
        var isAsked = false
    }

    private unowned let worker: RelayWorker
    private lazy var newcomers = NewClientQueue(worker: worker)
    /// The analysis of each database's stored code, keyed by database name. Each survey reads the code again.
    var catalogs: [[UInt8]: StoredCodeAnalysis] = [:]
    /// The timer that discards the results of a survey if no switchover follows, or nil if that timer is not
    /// running.
    private var expiry: TimerID?
    /// The distinct texts of prepared statements. Sessions of one application prepare the same statements, so
    /// they share one copy of each text.
    private var texts: Set<[UInt8]> = []
    /// The epoch of the primary whose idle sessions are being parked, or nil if there is no parking. A parked
    /// session has no server connection, and reconnects when its client sends a message.
    private var parkingEpoch: UInt64?
    /// The current hold, or nil if there is none. `epoch` identifies the primary that is about to stop, and
    /// `at` is the time of the last order to hold. `isClosed` says whether the route to that primary has also
    /// been closed to new sessions.
    private var hold: (epoch: UInt64, at: Instant, isClosed: Bool)?
    /// The number of bytes that the proxy has read from servers during this hold for clients that are not
    /// reading their results.
    var unreadBytes = 0
    /// The time before which idle sessions do not reconnect, so that the sessions with waiting clients reach
    /// the new primary first.
    private var idleResumeTime = Instant.zero
    private var barrier: ListenerBarrierState?
    /// The running search for cancel requests among the waiting TLS connections of all proxies, or nil if
    /// there is none. During the search, no held statement of a TLS session is sent to a server, because its
    /// client may have cancelled it.
    private(set) var screening: ProxyPoll?
    private var isExcusing = false
    private var orders: [RunningOrder] = []
    private var questions: [ProxyQuestion: [(ResumePermission?) -> Void]] = [:]
    private var timer: (id: TimerID, at: Instant)?
    private var warning = ThrottledWarning()

    init(worker: RelayWorker) { self.worker = worker }

    var isHolding: Bool { hold != nil }
    var isAtRest: Bool { hold == nil && barrier == nil && orders.isEmpty }
    var isParking: Bool { parkingEpoch != nil }
    var isBetweenMoves: Bool { hold == nil && expiry == nil }
    /// The time at which the proxy terminates a session whose client starts to wait now, unless a primary has
    /// taken the session by then.
    private var nextDeadline: Deadline {
        BootClock.now() + max(worker.options.holdTime, ProxyLimits.shortestMove)
    }
    private var route: ProxyRoute? { worker.newestRoute }
    private var kept: [KeptSession] { worker.sessions.values.compactMap(\.kept) }

    // MARK: New sessions

    var isOn: Bool { worker.purpose == .writes && worker.primaryRoute?.keepsSessions == true }

    func keeps(_ session: Session) -> Bool { isOn && session.arrival == nil && !session.isPooled }

    /// Returns whether a new client may take a connection slot now. If not, the client's connection is
    /// retried later.
    func admits(_ session: Session, with startup: [UInt8]) -> Bool {
        !keeps(session) || newcomers.admit(session, with: startup)
    }

    /// Whether `session` must not connect yet although a route to a primary exists, either because of a hold
    /// or because listeners must connect first.
    func bars(_ session: Session) -> Bool {
        hold != nil || barrier != nil && session.kept?.move?.isListener != true
    }

    var rotations: CredentialRotationCounts { route?.rotations ?? CredentialRotationCounts() }

    func shared(_ text: [UInt8]) -> [UInt8] { texts.insert(text).memberAfterInsert }

    // MARK: Cancels

    /// The addresses of the other members' proxies, or an empty array if the cluster does not keep sessions.
    var peerProxies: [SocketAddress] { route?.keepsSessions == true ? route?.peerProxies ?? [] : [] }

    /// The primary that is about to stop, while its held sessions are excused, and otherwise nil. During that
    /// time, waiting connections that may carry a cancel request are sent to this primary.
    var excusingPrimary: ProxyTarget? {
        isExcusing && worker.directive.target?.epoch == hold?.epoch ? worker.directive.target : nil
    }

    /// Whether the waiting connection `session` may carry an encrypted cancel request that this proxy can
    /// read. That is so if the client has asked for TLS and this proxy will terminate the TLS.
    func mayFindCancel(in session: Session) -> Bool {
        worker.purpose == .writes && route?.keepsSessions == true && session.wantsTLS
            && worker.tls.mayTerminate(session, for: nil)
    }

    private func screen(within time: Duration, then next: @escaping (_ isClear: Bool) -> Void = { _ in }) {
        screening = nil
        guard kept.contains(where: \.needsScreening) else { return }
        screening = ProxyPoll(
            for: UnreadTLSConnectionCounter.key, on: worker, every: ProxyLimits.keeperStep, within: time
        ) {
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

    func handle(_ order: ProxySessionCommand, _ done: @escaping @Sendable (SessionTally) -> Void) {
        guard worker.directive.target?.epoch == order.epoch else { return done(SessionTally()) }
        switch order.step {
        case .survey: if hold == nil { beginSurvey() }
        case .park:
            guard hold == nil else { break }
            // Only the first order of a move has `slots`. A repeated order continues the survey instead of
            // restarting it.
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
            barrier = groups == 0 ? nil : ListenerBarrierState(groups: groups, own: own, isRestart: isRestart)
            for session in kept where session.isUnderHold {
                if session.standing == .busy { session.loseServer() }
                session.perform { () throws(KeptSession.SessionStopReason) in try session.flushNotifications()
                }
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
        expiry = worker.loop.after(ProxyLimits.imageAge) { [unowned self] in
            (expiry, parkingEpoch) = (nil, nil)
            if hold == nil { forgetImages() }
            step()
        }
    }

    private func beginHold() {
        if let timer = expiry.take() { worker.loop.cancel(timer) }
        (parkingEpoch, unreadBytes) = (nil, 0)
        for session in kept {
            // Forget a failed reading, so that the image is read again. The failure may have been caused by a
            // lock or a cancel request during the survey.
            if case .failure = session.move?.finding { session.move?.finding = nil }
            session.move?.sequenceReads = 0
        }
        for session in worker.sessions.values where session.isUnkept { countEnded(.passedThrough) }
    }

    private func forgetImages() {
        (catalogs, texts) = ([:], [])
        for session in kept where session.phase == .relaying { session.move = nil }
    }

    /// Handles a new directive, which is the local agent's instruction where to route sessions. Ends the hold
    /// once a primary accepts new sessions.
    func follow(_ directive: ProxyDirective) {
        guard let open = directive.target(forNewSessionsAt: BootClock.now()) else {
            hold?.isClosed = true
            return
        }
        // Stop parking if another primary has appeared, which means that the switchover has turned into a
        // failover.
        if open.epoch != parkingEpoch { parkingEpoch = nil }
        guard !isAtRest || timer != nil else { return }
        if let hold {
            // The order to hold may arrive before the directive that closes the old primary's route. So a
            // route to the same primary ends the hold only if the route was closed in between, or if the
            // order is no longer recent.
            guard open.epoch != hold.epoch || hold.isClosed || BootClock.now() > hold.at + ProxyLimits.answer
            else {
                return
            }
            (self.hold, catalogs, texts, idleResumeTime) = (nil, [:], [], .after(ProxyLimits.headStart))
            if open.epoch == hold.epoch, barrier?.isRestart != true { barrier = nil }
            screen(within: ProxyLimits.screening)
        }
        step()
    }

    // MARK: Surveying and resuming sessions

    func wake(after pause: Duration = ProxyLimits.keeperStep) {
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
            wake(after: ProxyLimits.slowKeeperStep)
        }
    }

    /// Marks the sessions whose images should be read next. Only a few idle sessions are read at a time, so
    /// that the survey does not slow down the busy sessions.
    private func survey() {
        let unread = kept.filter { $0.isUnsurveyed }
        var room = ProxyLimits.readings - unread.count { $0.phase == .reading }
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
                case .survey: tally.unread == 0 && (tally.busy == 0 || waited > ProxyLimits.answer)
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

    /// Starts to reconnect detached sessions, and terminates those that have waited too long. Listeners and
    /// sessions with a waiting client reconnect at once. The others follow a few at a time, and a slow
    /// session delays the next one only briefly.
    private func resume(_ underWay: [KeptSession]) {
        let now = BootClock.now()
        let target = hold == nil ? worker.directive.target(forNewSessionsAt: now) : nil
        if barrier?.target == nil { barrier?.target = target }
        let wanted = underWay.isEmpty ? [] : worker.cancelHandler.slots.wanted
        var running = underWay.count {
            $0.phase != .detached && now < $0.moving().triedAt + ProxyLimits.resumption
        }
        let room = isParking || now < idleResumeTime ? 0 : ProxyLimits.resumptions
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
                guard isAwaited || running < (isWanted ? ProxyLimits.hurriedResumptions : room) else {
                    continue
                }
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
        } else if barrier.missing.since.elapsed > ProxyLimits.listenerStall {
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

    /// Asks the agent of the primary with `epoch` whether sessions of `role` from the earlier epoch `since`
    /// may continue. Concurrent calls with the same arguments share one request. `done` receives nil if the
    /// agent does not answer.
    func ask(role: [UInt8], since: UInt64, at epoch: UInt64, _ done: @escaping (ResumePermission?) -> Void) {
        let question = ProxyQuestion(epoch: epoch, .admission(role: role.hexadecimal, since: since))
        questions[question, default: []].append(done)
        guard questions[question]?.count == 1 else { return }
        worker.ask(question) { [unowned self] answer in
            var admission: ResumePermission?
            if case .admission(let end, let verifier) = answer {
                admission = ResumePermission(historyEnd: end, verifier: verifier)
            }
            for done in questions.removeValue(forKey: question) ?? [] { done(admission) }
        }
    }

    // MARK: Reporting

    func countEnded(_ obstacle: SessionObstacle) {
        worker.counters.ended.withLock { $0[obstacle, default: 0] += 1 }
    }

    func log(_ dialogue: InternalQuery) {
        guard let failure = dialogue.failures.first(where: { $0.obstacle != nil }) else { return }
        warning.log(
            "a client session can't be moved to a new primary, because the proxy's query to read or "
                + "restore the session's state failed",
            [("sqlstate", failure.state), ("error", failure.message)])
    }

    func log(refusal: ProtocolMessage) {
        warning.log(
            "a client session could not be moved to the primary, because the primary refused its login",
            [("sqlstate", refusal.field("C")), ("error", refusal.field("M"))])
    }
}

extension KeptSession {
    /// Whether the session has left its old server and has not finished moving to the next one.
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
