import Platform
import Postgres
import Supervision

/// Tells the readiness probe what to try, and lets commands wait for a round of it. On the control thread.
final class ReadinessWatch {
    private struct Waiter {
        let since: Instant
        let done: (_ isTried: Bool) -> Void
    }

    /// A round takes milliseconds, unless members or a disk do not answer.
    static let timeout = Duration.seconds(15)
    /// The probe rests while Postgres is configured, which is soon over, and while it is down.
    private static let restTimeout = Duration.seconds(3)
    private static let waiterLimit = 64

    private let probe: ReadinessProbe
    private var waiters: [Waiter] = []
    private var symptom: String?
    /// See `Sampling`.
    var trigger: String? {
        didSet { if trigger != oldValue { probe.ask(thoroughly: false) } }
    }
    /// Gives the node's plan.
    var plan: () -> ReadinessPlan? = { nil }

    init(_ probe: ReadinessProbe) { self.probe = probe }

    func start() throws(SystemError) { try probe.start() }

    /// Called each second with the findings of the other probes.
    func look(_ health: HealthReport) {
        symptom = health.advice
        let plan = plan()
        probe.follow(plan, symptom: symptom)
        conclude(before: health.takenAt - (plan == nil ? Self.restTimeout : Self.timeout), isTried: false)
    }

    /// Calls `done` when the node has the results of a round that begins from now on, or at a timeout.
    func prove(thoroughly: Bool, _ done: @escaping (_ isTried: Bool) -> Void) {
        guard waiters.count < Self.waiterLimit else { return done(false) }
        waiters.append(Waiter(since: BootClock.now(), done: done))
        probe.follow(plan(), symptom: symptom)
        probe.ask(thoroughly: thoroughly)
    }

    /// The node has taken this report.
    func reported(_ report: ReadinessReport) { conclude(before: report.takenAt, isTried: true) }

    private func conclude(before began: Instant, isTried: Bool) {
        let over = waiters.filter { $0.since <= began }
        waiters.removeAll { $0.since <= began }
        for waiter in over { waiter.done(isTried) }
    }
}
