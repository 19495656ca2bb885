import Consensus

/// The timer for the node's periodic tasks, most of which resend unanswered requests.
///
/// Once the time `due` has passed, the tasks run together with the next event, which is usually a Raft
/// heartbeat. The timer itself wakes the agent only if no event arrives by the time `latest`, because
/// wake-ups account for most of an idle agent's CPU time.
struct RetryTimer: Sendable {
    private(set) var due: Instant
    private(set) var latest: Instant

    init(now: Instant) {
        due = now
        latest = now
    }

    mutating func hurry(_ now: Instant) {
        due = now
        latest = now
    }

    /// Schedules the next run of the periodic tasks.
    ///
    /// - Parameter isBusy: whether clients are waiting for a bootstrap, a cold start, a failover or a
    ///   switchover. If so, the next run is at most 50 ms away.
    mutating func beat(at now: Instant, heartbeat: Duration, isBusy: Bool) {
        due = now + (isBusy ? min(.milliseconds(50), heartbeat) : heartbeat)
        latest = isBusy ? due : due + heartbeat / 2
    }
}
