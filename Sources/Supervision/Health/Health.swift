import Consensus

/// What the probes have found of the local Postgres, and for how long it has been unwell.
struct Health: Sendable {
    /// For how long a Postgres has taken no session and replayed nothing.
    struct StalledStart: Hashable, Sendable {
        /// Replay that reaches no new segment for this long is waiting for WAL that is not there.
        static let timeout = Duration.seconds(60)

        let since: Instant
        /// The furthest segment that replay was seen at, as `PostgresReport.replaySegment`.
        let segment: String?
    }

    /// A walreceiver retries ten times a second, so a failure that lasts this long will not pass by itself.
    static let streamTimeout = Duration.seconds(30)

    private(set) var report: HealthReport?
    /// What was measured for the health checks. No rule reads it.
    private(set) var sample: CheckSample?
    var writes = WriteCheck()
    /// The fault that this member last had as primary.
    private(set) var primaryFault: PrimaryFault?
    private(set) var stalledStart: StalledStart?
    /// Since when Postgres is stopping though this agent did not ask it to.
    private(set) var unaskedStopSince: Instant?
    /// Since when the poller reports that Postgres does not answer.
    private(set) var unresponsiveSince: Instant?
    /// This standby has received nothing for `streamTimeout` from a primary that is there. Rules read this.
    private(set) var isCutOff = false
    private var streamMissedSince: Instant?
    private(set) var slowDiskSince: Instant?

    mutating func reported(_ report: HealthReport) { self.report = report }
    mutating func sampled(_ sample: CheckSample) { self.sample = sample }

    mutating func primaryFailed(_ fault: PrimaryFault) { primaryFault = fault }
    mutating func primaryRecovered() { primaryFault = nil }

    /// The stall goes on through restarts that bring replay no further.
    mutating func stillStarting(atSegment segment: String?, at now: Instant) {
        if let stalledStart, segment ?? "" <= stalledStart.segment ?? "" { return }
        stalledStart = StalledStart(since: now, segment: segment)
    }

    mutating func startEnded() { stalledStart = nil }

    mutating func observe(isStoppingUnasked: Bool, at now: Instant) {
        unaskedStopSince = isStoppingUnasked ? unaskedStopSince ?? now : nil
    }

    mutating func observe(isUnresponsive: Bool, at now: Instant) {
        unresponsiveSince = isUnresponsive ? unresponsiveSince ?? now : nil
    }

    mutating func observe(isDiskSlow: Bool, at now: Instant) {
        slowDiskSince = isDiskSlow ? slowDiskSince ?? now : nil
    }

    /// - Parameter isMissed: the standby should stream from a primary that is there, and does not.
    mutating func observeStream(isMissed: Bool, isStreaming: Bool, at now: Instant) {
        streamMissedSince = isMissed ? streamMissedSince ?? now : nil
        // Without a primary the standby cannot tell whether the cause is gone.
        guard isMissed || isStreaming else { return }
        isCutOff = streamMissedSince.map { now - $0 >= Self.streamTimeout } ?? false
    }
}
