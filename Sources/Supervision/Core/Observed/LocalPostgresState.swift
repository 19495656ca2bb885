import Consensus

/// The last observed state of the local Postgres, and the configuration that the agent last applied to it.
struct LocalPostgresState: Sendable {
    /// The latest result of probing Postgres; nil until the data directory has been inspected for the first
    /// time.
    private(set) var report: PostgresReport?
    /// The state from `report`, corrected with information from the guard (`matriarch-guard`, the parent
    /// process of Postgres), which knows sooner whether Postgres is running. The value is stored rather than
    /// computed, because about half of the agent's rules read it.
    private(set) var state = PostgresReport.State.stopped
    /// The configuration that is known to be active in Postgres; nil if the active configuration is unknown.
    private(set) var applied: ManagedConfiguration?
    /// On the primary, the end of the WAL at the moment when `applied` was active in every session and
    /// walsender. Every commit acknowledged under an older configuration lies before this LSN. It is nil
    /// until that moment.
    private(set) var securedAt: LSN?
    /// On the primary, a WAL position that follows all changes to database roles that were made for
    /// `applied`. It is nil while `applied` is nil.
    private(set) var configuredAt: WALPosition?
    /// The server that this standby was last configured to stream from. It is reset to nil when Postgres
    /// starts or exits, and when replication is stopped for a failover.
    private(set) var followed: Upstream?
    /// The time at which this agent's last attempt to start Postgres finished; nil if it has made no attempt.
    private(set) var startedAt: Instant?
    /// The cluster's newest timeline at the time when this agent last started Postgres as a standby.
    private(set) var startedFor: Timeline?
    /// Whether Postgres has accepted clients as the primary at any time since this agent started.
    private(set) var wasPrimary = false
    /// Whether a start as the primary has found a damaged record in the WAL, since Postgres last ran.
    private(set) var hasDamagedWAL = false
    /// Since when the standby is known to hold WAL that it can't replay, with its gate closed.
    private(set) var stuckSince: Instant?
    /// The furthest position that the local WAL was seen to have, since an operation last had reason to
    /// shorten it.
    private(set) var reached: WALPosition?
    /// Whether any Postgres process exists according to the guard; nil while the guard does not answer.
    private var isAlive: Bool?

    /// Stores a report about Postgres, unless a newer one is already stored. Reports come both from the
    /// periodic probe and from finished operations, so they can arrive out of order.
    ///
    /// - Returns: false if the report was ignored because it is older than the stored report.
    mutating func reported(_ new: PostgresReport) -> Bool {
        if let known = report?.takenAt, known > new.takenAt { return false }
        if new.systemIdentifier != nil, new.systemIdentifier != report?.systemIdentifier { reached = nil }
        let new = reached.map(new.accounting) ?? new
        if let position = new.position,
            new.state == .primary || new.state == .standby && reached.map(position.isBeyond) != false
        {
            reached = position
        }
        report = new
        stuckSince = new.unreplayable != nil && new.gate == .closed ? stuckSince ?? new.takenAt : nil
        updateState()
        return true
    }

    mutating func walMayHaveShrunk() { reached = nil }

    mutating func guardChanged(isAlive: Bool?) {
        self.isAlive = isAlive
        updateState()
    }

    mutating func died() {
        // If the stored report already shows Postgres as stopped or absent, it is kept unchanged. That
        // report comes from inspecting the data directory, and is more exact than the values set here.
        if var known = report, known.state != .absent, known.state != .stopped {
            known.state = .stopped
            known.gate = .closed
            known.finalWALPosition = nil
            known.endInFiles = nil
            (known.unreplayable, known.timelinesAhead) = (nil, [])
            known.streaming = false
            known.wasStartedPaused = false
            known.unpromotable = nil
            known.isBelowRequirements = false
            known.pendingRestart = []
            report = known
            updateState()
        }
        followed = nil
        forgetConfiguration()
    }

    /// Records that an attempt to start Postgres has finished, whether or not it succeeded.
    mutating func started(at now: Instant) {
        followed = nil
        forgetConfiguration()
        startedAt = now
    }

    mutating func startedStandby(for timeline: Timeline?) {
        startedFor = timeline
        // A standby's replay shows how much of the WAL is left, and a failover weighs that.
        if hasDamagedWAL { (hasDamagedWAL, wasPrimary) = (false, false) }
    }

    mutating func foundDamagedWAL() { hasDamagedWAL = true }

    mutating func configured(_ configuration: ManagedConfiguration, _ outcome: PostgresOutcome) {
        guard outcome.result.failure == nil else { return }
        applied = configuration
        securedAt = nil
        configuredAt = outcome.report.position
        if case .secured(let lsn) = outcome.result { securedAt = lsn }
    }

    mutating func forgetConfiguration() {
        applied = nil
        securedAt = nil
        configuredAt = nil
    }
    mutating func nowFollows(_ upstream: Upstream) { followed = upstream }
    mutating func frozen() { followed = nil }
    mutating func opened() { wasPrimary = true }

    private mutating func updateState() {
        let reported = report?.state ?? .stopped
        switch isAlive {
        case nil: state = reported
        case true?: state = reported == .absent || reported == .stopped ? .starting : reported
        case false?: state = reported == .absent ? .absent : .stopped
        }
    }

    func checkInvariants() {
        invariant(
            securedAt == nil || applied != nil,
            "the Postgres configuration is marked as secured, although none was applied")
        invariant(isAlive != false || state == .stopped || state == .absent, "a dead Postgres is \(state)")
    }
}

extension LocalPostgresState {
    var isReplayPaused: Bool { report?.isReplayPaused == true }

    /// The end of the local WAL without a trailing partial record, or nil while the end is not known. A
    /// partial record belongs to no history: the old primary died while sending it, and the next primary
    /// never received the rest.
    var walEnd: WALPosition? {
        guard let settled = report?.finalWALPosition else { return nil }
        guard report?.hasReplayedAll == true, let whole = report?.replayed else {
            return settled
        }
        return WALPosition(timeline: settled.timeline, lsn: min(whole, settled.lsn))
    }

    var isStreaming: Bool { report?.streaming ?? false }
}

extension PostgresReport {
    /// Returns this report with the WAL that a restarted standby has lost, if it ends before `reached`.
    /// Nothing in the files shows that their end is missing.
    fileprivate func accounting(for reached: WALPosition) -> PostgresReport {
        var report = self
        if endInFiles?.lsn ?? reached.lsn < reached.lsn { report.endInFiles = nil }
        // A partial record explains the difference, and so does damage that is reported already.
        let explained = unreplayable.map { $0.mayBeTorn ? .zero : $0.end.lsn } ?? begunRecordEnd
        guard state == .standby, gate == .closed, hasReplayedAll, let end = finalWALPosition,
            end.timeline <= reached.timeline,
            max(end.lsn, explained ?? .zero) < reached.lsn
        else { return report }
        report.unreplayable = UnreplayableWAL(
            start: end, end: reached, wasReceived: unreplayable?.wasReceived == true)
        return report
    }
}
