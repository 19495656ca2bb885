import Config
import Consensus
import Platform
import Supervision

/// Runs the operator's `hook_command` when this node's role changes, or when an alarm begins or ends
/// (operate: Hooks).
///
/// Role hooks run one at a time and in order, each with a timeout. Alarm hooks run on another thread, so they
/// never delay role hooks. A call that fails is reported as the problem `hook-fails`, and is repeated. The
/// calls about a promotion are not repeated, because they are valid only at the moment of the promotion.
final class Hooks {
    /// The maximum number of role calls that may be queued behind a hook that hangs.
    private static let capacity = 100
    /// At exit, the agent waits for the role hooks for at most this many times the hook timeout.
    private static let lastCalls: Int64 = 2
    /// How long a call must keep failing before the alarm `hook-fails` is raised.
    private static let alarmDelay = Duration.seconds(30)

    /// Receives the problem `hook-fails` whenever it changes, or nil once no failed call is left.
    var onVerdict: ((Problem?) -> Void)?

    /// Asks another member to make a call about an alarm, and reports whether it succeeded there.
    var delegate: (HookCall, _ timeout: Duration, _ done: @escaping (Bool) -> Void) -> Void = { $2(false) }

    private let loop: EventLoop
    private let roleWorker: WorkerThread
    private let alarmWorker: WorkerThread
    private var program: HookProgram?
    private var lastRole: MemberRole?
    /// The number of the latest `role` call. Only that call is repeated, because it describes the current
    /// role.
    private var roleCallNumber = 0
    private var wasPromoted = false
    private var roleFailure: String?
    private var promotionFailure: String?
    private var alarmCalls = AlarmCallQueue()
    private var isCallingAboutAlarm = false
    private var retryTimer: TimerID?
    private var verdict: Problem?

    init(_ configuration: Configuration, loop: EventLoop) throws(SystemError) {
        (self.loop, program) = (loop, HookProgram(configuration))
        roleWorker = try WorkerThread(name: "hooks", loop: loop, capacity: Hooks.capacity)
        alarmWorker = try WorkerThread(name: "alarms", loop: loop, capacity: Hooks.capacity)
    }

    /// Takes over the settings after a reload, and repeats the failed calls at once. A changed command is
    /// called with the current role.
    func reload(_ configuration: Configuration) {
        let new = HookProgram(configuration)
        if new?.command != program?.command || roleFailure != nil { lastRole = nil }
        (program, promotionFailure) = (new, nil)
        if new == nil { (alarmCalls, roleFailure) = (AlarmCallQueue(), nil) }
        retryAlarmCalls()
    }

    private func run(_ call: HookCall, on worker: WorkerThread, then: @escaping (_ failure: String?) -> Void)
    {
        guard let program else { return then(nil) }
        submit(call, to: program, on: worker) { [weak self] outcome in
            guard let self, self.program != nil, let failure = outcome.failure else { return then(nil) }
            // A machine without processes or descriptors can't run a hook, so the alarm about that would
            // never reach anybody.
            let isAboutShortage = call.arguments.dropFirst().first == ProblemKind.resourceExhausted.rawValue
            guard call.alarmID != nil, outcome.lacksResources || isAboutShortage else { return then(failure) }
            delegate(call, program.timeout) { then($0 ? nil : failure) }
        }
    }

    private func submit(
        _ call: HookCall, to program: HookProgram, on worker: WorkerThread,
        then: @escaping (HookProgram.Outcome) -> Void
    ) {
        do { try worker.submit({ program.run(call) }, then: then) } catch {
            Log.error("hook_command was not called", [("for", call.name), ("why", "\(error)")])
            then(HookProgram.Outcome(failure: "was not called: \(error)"))
        }
    }

    // MARK: Roles

    /// Runs the hook if the node's role has changed. The agent calls this after every event that the node
    /// handles.
    ///
    /// - Parameter role: the node's current role; nil while the role is unknown.
    func note(_ role: MemberRole?, term: UInt64) {
        guard let role, role != lastRole else { return }
        if role == .primary, wasPromoted { callAboutPromotion("after-promote", term: term) }
        if role != .primary { promotionFailure = nil }
        (lastRole, wasPromoted, roleCallNumber) = (role, false, roleCallNumber + 1)
        callAboutRole(HookCall(["role", role.rawValue], term: term), number: roleCallNumber, failures: 0)
    }

    private func callAboutRole(_ call: HookCall, number: Int, failures: Int) {
        run(call, on: roleWorker) { [weak self] failure in
            guard let self, number == roleCallNumber else { return }
            roleFailure = failure.map { "for `\(call.name)`, the hook \($0)" }
            report()
            guard failure != nil else { return }
            loop.after(HookProgram.pause(after: failures + 1)) { [weak self] in
                guard let self, number == roleCallNumber else { return }
                callAboutRole(call, number: number, failures: failures + 1)
            }
        }
    }

    /// Runs the before-promote hook. The promotion begins when the hook has ended or timed out.
    func precede(term: UInt64, _ promotion: @escaping () -> Void) {
        wasPromoted = true
        guard let program else { return promotion() }
        // A failed `role replica` must not be repeated during the promotion.
        roleCallNumber += 1
        if roleFailure != nil { lastRole = nil }
        var pending: (() -> Void)? = promotion
        let begin: () -> Void = { pending.take()?() }
        loop.after(program.timeout, begin)
        callAboutPromotion("before-promote", term: term, then: begin)
    }

    private func callAboutPromotion(_ word: String, term: UInt64, then: @escaping () -> Void = {}) {
        run(HookCall([word], term: term), on: roleWorker) { [weak self] failure in
            if let failure { self?.promotionFailure = "for `\(word)`, the hook \(failure)" }
            self?.report()
            then()
        }
    }

    /// Calls `then` once the queued role hooks have finished, so that they can release this node's resources
    /// before the agent exits.
    func finish(then: @escaping () -> Void) {
        guard let program else { return then() }
        let deadline = Deadline.after(program.timeout * Hooks.lastCalls)
        do { try roleWorker.submit({}, until: deadline, then: { _ in then() }) } catch { then() }
    }

    // MARK: Alarms

    /// The calls about alarms that the next agent process must repeat.
    var undelivered: [AlarmCallQueue.Entry] { alarmCalls.undelivered }

    /// Takes over the calls that the previous agent process could not deliver.
    func inherit(_ entries: [AlarmCallQueue.Entry]) { entries.forEach(queue) }

    /// Runs the hook if `event` begins or ends an alarm. The agent passes every event to this function.
    func note(_ event: EventRecord) {
        guard event.level == .alarm || event.alarm != nil else { return }
        let kind = event.alarm?.kind ?? event.kind
        let member = event.alarm.map { $0.member ?? "" } ?? event.member.name
        let call = HookCall(
            isEnd: event.level != .alarm, kind: kind, text: event.text, member: member,
            id: event.alarm?.description ?? "\(kind)/\(member)", term: event.term)
        queue(AlarmCallQueue.Entry(call: call, queued: WallClock.iso8601()))
    }

    /// Calls the hook with a test alarm, on the thread and in the environment of real alarms. A failed test
    /// is not repeated. `done` gets nil if this node has no hook.
    func test(on member: String, term: UInt64, _ done: @escaping (HookProgram.Outcome?) -> Void) {
        guard let program else { return done(nil) }
        let text = "this is a test of the alarm hook on \(member), requested with `matriarch alarms --test`"
        let call = HookCall(
            isEnd: false, kind: "test", text: text + Problem.remedyMark + "nothing", member: member,
            id: "test/\(member)", term: term)
        submit(call, to: program, on: alarmWorker) { [weak self] outcome in
            if outcome.failure == nil { self?.retryAlarmCalls() }
            done(outcome)
        }
    }

    /// Makes one call for another member, and reports whether it succeeded. That member repeats a failed
    /// call.
    func callForPeer(_ call: HookCall, _ done: @escaping (Bool) -> Void) {
        guard let program else { return done(false) }
        submit(call, to: program, on: alarmWorker) { done($0.failure == nil) }
    }

    private func queue(_ entry: AlarmCallQueue.Entry) {
        guard program != nil else { return }
        if let dropped = alarmCalls.add(entry) {
            Log.error(
                "\(AlarmCallQueue.capacity) calls are waiting for the hook, so the oldest one is given up",
                [("for", dropped.arguments.joined(separator: " "))])
        }
        callAboutNextAlarm()
    }

    private func retryAlarmCalls() {
        alarmCalls.retryNow()
        callAboutNextAlarm()
    }

    private func callAboutNextAlarm() {
        report()
        guard !isCallingAboutAlarm else { return }
        if let timer = retryTimer.take() { loop.cancel(timer) }
        guard let entry = alarmCalls.next(at: BootClock.now()) else {
            retryTimer = alarmCalls.nextDue.map { due in
                loop.at(due) { [weak self] in self?.callAboutNextAlarm() }
            }
            return
        }
        isCallingAboutAlarm = true
        run(entry.attempt, on: alarmWorker) { [weak self] failure in
            guard let self else { return }
            isCallingAboutAlarm = false
            alarmCalls.finished(entry, failure: failure, at: BootClock.now())
            callAboutNextAlarm()
        }
    }

    // MARK: The problem

    private func report() {
        // The calls about `hook-fails` itself do not count, or that alarm would keep itself active.
        let failed = alarmCalls.entries.filter {
            $0.failure != nil && $0.call.arguments.dropFirst().first != ProblemKind.hookFails.rawValue
        }
        let ofAlarms = failed.last.map { entry in
            "for `\(entry.call.name)`, the hook \(entry.failure ?? ""), so nobody may have been told"
                + (failed.count > 1 ? " (\(failed.count) calls about alarms have failed)" : "")
        }
        let causes = [ofAlarms, roleFailure, promotionFailure].compactMap { $0 }
        let remedy =
            "read the hook's output in `journalctl -u matriarchd` on that node, and fix the hook. It must "
            + "exit with 0 for calls that it ignores. "
            + (promotionFailure == nil
                ? "The agent keeps repeating the call; `systemctl reload matriarchd` repeats it at once"
                : "Calls about a promotion are not repeated: do their work by hand, and then run "
                    + "`systemctl reload matriarchd`")
        let problem =
            causes.isEmpty
            ? nil
            : Problem.alarm(
                .hookFails, causes.joined(separator: "; "), remedy: remedy, after: Self.alarmDelay)
        if exchange(&verdict, with: problem) != problem { onVerdict?(problem) }
    }
}
