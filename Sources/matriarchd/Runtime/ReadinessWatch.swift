import Platform
import Postgres
import Supervision

/// Controls the readiness probe, which tests whether this node could serve as primary and as standby.
/// Commands can wait here for a fresh run of the probe. This class is used only on the control thread.
final class ReadinessWatch {
    /// A caller that waits for a run of the probe that begins after `since`.
    private struct Waiter {
        let since: Instant
        let done: (_ isTried: Bool) -> Void
    }

    /// How long a caller waits for a run of the probe. A run takes milliseconds, unless other members or a
    /// disk do not respond.
    static let timeout = Duration.seconds(15)
    /// The shorter timeout that applies while the probe is paused. The probe pauses briefly while Postgres is
    /// being reconfigured, and for as long as Postgres is down.
    private static let restTimeout = Duration.seconds(3)
    private static let waiterLimit = 64

    private let probe: ReadinessProbe
    private var waiters: [Waiter] = []
    private var symptom: String?
    /// The latest result of the query `ReadinessProbe.trigger`, which `MetricsSampler` runs periodically. The
    /// result changes after a checksum failure, for example, and each change starts a run of the probe.
    var trigger: String? {
        didSet { if trigger != oldValue { probe.ask(thoroughly: false) } }
    }
    /// Returns what the node wants the probe to test, or nil while the probe should pause.
    var plan: () -> ReadinessPlan? = { nil }

    init(_ probe: ReadinessProbe) { self.probe = probe }

    func start() throws(SystemError) { try probe.start() }

    /// Passes the current plan to the probe, and times out the callers that have waited too long.
    /// `HealthWatch` calls this about once a second, with the results of the other probes.
    func look(_ health: HealthReport) {
        symptom = health.advice
        let plan = plan()
        probe.follow(plan, symptom: symptom)
        conclude(before: health.takenAt - (plan == nil ? Self.restTimeout : Self.timeout), isTried: false)
    }

    /// Requests a new run of the probe. `done` is called with true once the node has the results of a run
    /// that began after this call. It is called with false after a timeout, or if too many callers are
    /// waiting.
    func runProbe(thoroughly: Bool, _ done: @escaping (_ isTried: Bool) -> Void) {
        guard waiters.count < Self.waiterLimit else { return done(false) }
        waiters.append(Waiter(since: BootClock.now(), done: done))
        probe.follow(plan(), symptom: symptom)
        probe.ask(thoroughly: thoroughly)
    }

    /// Completes the callers that were waiting for `report`. The agent calls this after it has passed the
    /// report to the node.
    func reported(_ report: ReadinessReport) { conclude(before: report.takenAt, isTried: true) }

    private func conclude(before began: Instant, isTried: Bool) {
        let over = waiters.filter { $0.since <= began }
        waiters.removeAll { $0.since <= began }
        for waiter in over { waiter.done(isTried) }
    }
}
