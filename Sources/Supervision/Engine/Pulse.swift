import Consensus

/// When the node next repeats the requests that have not been answered.
///
/// Once due, the beat runs with any event, mostly a heartbeat. The beat wakes the agent only when no event
/// comes, because wake-ups are most of what an idle agent costs.
struct Pulse: Sendable {
    private(set) var due: Instant
    private(set) var latest: Instant

    init(now: Instant) { (due, latest) = (now, now) }

    mutating func hurry(_ now: Instant) { (due, latest) = (now, now) }

    /// - Parameter isBusy: clients wait for a bootstrap, a cold start, a failover or a switchover.
    mutating func beat(at now: Instant, heartbeat: Duration, isBusy: Bool) {
        due = now + (isBusy ? min(.milliseconds(50), heartbeat) : heartbeat)
        latest = isBusy ? due : due + heartbeat / 2
    }
}
