import Consensus

/// The latest results of the health probes of the local Postgres, and the times at which its current faults
/// began.
struct PostgresHealthState: Sendable {
    /// A period in which Postgres has accepted no connections and its WAL replay has made no progress.
    struct StalledStart: Hashable, Sendable {
        /// How long replay may stay in the same WAL segment. After this time, Postgres is assumed to be
        /// waiting for WAL that is not available.
        static let timeout = Duration.seconds(60)

        let since: Instant
        /// The furthest WAL segment that replay has reached, in the format of `PostgresReport.replaySegment`.
        /// It is nil if the segment is unknown.
        let segment: String?
    }

    /// How long a standby may fail to stream before it counts as cut off. A walreceiver retries ten times per
    /// second, so a failure that lasts this long will not go away by itself.
    static let streamTimeout = Duration.seconds(30)

    private(set) var report: HealthReport?
    /// The latest measurements for the health checks that are shown to the operator, or nil before the first
    /// measurement. None of the agent's decision rules reads them.
    private(set) var sample: HealthCheckSample?
    var writes = WriteProbeState()
    /// The last crash or hang that this member had as the primary. It is nil if there was none, or if the
    /// primary has recovered.
    private(set) var primaryFault: PrimaryFault?
    /// When this member was last seen to have `primaryFault`; nil if there is no such fault.
    private(set) var lastFaultAt: Instant?
    /// Whether Postgres has been unable to write to its log for some seconds. It can then finish neither a
    /// checkpoint nor a shutdown, because both write log messages.
    private(set) var isLogBlocked = false
    /// Whether this primary has a fault because of which it is about to hand its role to another member.
    private(set) var isHandoverDue = false
    private(set) var stalledStart: StalledStart?
    /// The time since which Postgres has been shutting down without a request from this agent, or nil if no
    /// such shutdown is in progress.
    private(set) var unaskedStopSince: Instant?
    /// The time since which Postgres has been reported as not answering the agent's polls, or nil while it
    /// answers.
    private(set) var unresponsiveSince: Instant?
    /// Whether this standby has received no WAL for `streamTimeout` although a primary is available. The
    /// agent's decision rules read this value.
    private(set) var isCutOff = false
    private var streamMissedSince: Instant?
    private(set) var slowDiskSince: Instant?
    /// Whether the guard has suspended Postgres, and Postgres has neither continued nor exited since.
    /// Postgres can't answer during that time, so its silence is no sign of a hang.
    private(set) var isHaltedByGuard = false
    /// The time at which `isHaltedByGuard` last became false.
    private(set) var haltEndedAt = Instant.distantPast

    mutating func reported(_ report: HealthReport) { self.report = report }
    mutating func sampled(_ sample: HealthCheckSample) { self.sample = sample }

    mutating func primaryFailed(_ fault: PrimaryFault) { primaryFault = fault }
    mutating func faultSeen(at now: Instant) { lastFaultAt = now }
    mutating func primaryRecovered() { (primaryFault, lastFaultAt) = (nil, nil) }

    mutating func observe(isLogBlocked: Bool) { self.isLogBlocked = isLogBlocked }
    mutating func observe(isHandoverDue: Bool) { self.isHandoverDue = isHandoverDue }

    /// Records that Postgres is still starting. The stall timer is reset only when replay reaches a later WAL
    /// segment, so the timer keeps running across restarts of Postgres that make no progress.
    mutating func stillStarting(atSegment segment: String?, at now: Instant) {
        if let stalledStart, segment ?? "" <= stalledStart.segment ?? "" { return }
        stalledStart = StalledStart(since: now, segment: segment)
    }

    mutating func startEnded() { stalledStart = nil }

    mutating func observe(isHaltedByGuard isHalted: Bool, at now: Instant) {
        if isHaltedByGuard, !isHalted { haltEndedAt = now }
        isHaltedByGuard = isHalted
    }

    mutating func observe(isStoppingUnasked: Bool, at now: Instant) {
        unaskedStopSince = isStoppingUnasked ? unaskedStopSince ?? now : nil
    }

    mutating func observe(isUnresponsive: Bool, at now: Instant) {
        unresponsiveSince = isUnresponsive ? unresponsiveSince ?? now : nil
    }

    mutating func observe(isDiskSlow: Bool, at now: Instant) {
        slowDiskSince = isDiskSlow ? slowDiskSince ?? now : nil
    }

    /// Updates `isCutOff` from the current state of replication.
    ///
    /// - Parameter isMissed: Whether this standby should be streaming from an available primary, but is not.
    mutating func observeStream(isMissed: Bool, isStreaming: Bool, at now: Instant) {
        streamMissedSince = isMissed ? streamMissedSince ?? now : nil
        // While no primary is available, `isCutOff` keeps its value, because the standby can't find out
        // whether the cause has been fixed.
        guard isMissed || isStreaming else { return }
        isCutOff = streamMissedSince.map { now - $0 >= Self.streamTimeout } ?? false
    }
}
