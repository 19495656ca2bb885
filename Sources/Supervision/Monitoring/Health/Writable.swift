public import Consensus

// This file decides whether the local primary is reported as writable. The primary needs a valid lease, and
// the write probe (a test write that the agent commits every second) must have succeeded recently.

extension Node {
    /// The time until which this node may report itself as the writable primary, or nil if it is not the
    /// writable primary.
    public var writableUntil: Instant? {
        guard isOpen || isResuming, let deadline = fence.report?.deadline, let passed = health.writes.passed,
            !health.writes.hasFailed
        else {
            return nil
        }
        return clientBlockingFault == nil ? min(deadline, passed + WriteProbeState.validity) : nil
    }

    /// Whether the local primary accepts clients, so that the agent should check with test writes that
    /// commits complete.
    public var wantsWriteProbe: Bool { isOpen || isResuming }

    /// Whether a restarted agent has found its primary still accepting clients under the lease of the
    /// previous agent process, and has not yet taken that primary over in a new Raft term.
    var isResuming: Bool { writesUnderPreviousEpoch && postgres.state == .primary && !postgres.wasPrimary }

    /// Whether the agent has only just started and is still waiting for its first probe results. A health
    /// check would fail during this time even if nothing is wrong.
    public var isInspecting: Bool {
        if health.sample == nil { return true }
        if view.isWitness { return false }
        guard fence.report != nil, postgres.report != nil else { return true }
        return wantsWriteProbe && health.writes.passed == nil && !health.writes.hasFailed
    }

    var isWritable: Bool { writableUntil.map { now < $0 } ?? false }

    /// The reason why the local primary is not writable although it should be accepting clients. It is nil if
    /// the primary is writable, or if this member is not serving as the primary.
    var notWritableReason: String? {
        guard isOpen, !isWritable else { return nil }
        if let clientBlockingFault { return clientBlockingFault.reason }
        if let failure = health.writes.failure, failure != WriteProbeState.timeout {
            return "the agent's test write to Postgres failed: \(failure)"
        }
        // The text has no duration, because an alarm keeps its text while Postgres is suspended.
        let state =
            health.writes.passed == nil
            ? "the agent's first test write to the primary has not committed yet" : "commits are blocked"
        if let silentStandbysText { return "\(state): \(silentStandbysText)" }
        guard health.writes.passed != nil else { return state }
        return state
            + "; possible causes: a hung disk, or synchronous standbys that do not acknowledge commits"
    }

    /// The synchronous standbys whose agents have fallen silent, if the others are too few to acknowledge a
    /// commit. Otherwise the list is empty.
    private var silentStandbys: [MemberID] {
        guard let durability = document?.durability, durability.isQuorum else { return [] }
        let standbys = durability.current.members.filter { $0 != me }
        let limit = max(.seconds(2), raft.timings.heartbeat * 3)
        let silent = standbys.filter { peers.report(of: $0).map { now - $0.at >= limit } ?? true }
        return standbys.count - silent.count < durability.current.acknowledgements ? silent : []
    }

    /// A message that names the standbys for which commits wait, or nil if enough standbys answer.
    var silentStandbysText: String? {
        let names = silentStandbys.map(\.name).joined(separator: ", ")
        return names.isEmpty ? nil : "\(me) lost contact with its synchronous standbys (\(names))"
    }

    mutating func watchWrites() { if !wantsWriteProbe { health.writes = WriteProbeState() } }

    var stuckWrites: Problem? {
        // An agent that was frozen has made no test writes meanwhile, so that time does not count.
        guard let opened = leadership?.primary.openedAt,
            now - max(health.writes.passed ?? opened, interruptions.resumedAt ?? .distantPast)
                > WriteProbeState.validity,
            clientBlockingFault == nil, let cause = notWritableReason
        else { return nil }
        let remedy =
            if health.writes.hasFailed, health.writes.failure != WriteProbeState.timeout {
                "read the server log on \(me)"
            } else if silentStandbys.isEmpty {
                "look at the synchronous standbys in `matriarch status`. If they stream, check the disks"
            } else {
                "check the machines of those standbys, and the network between them and \(me)"
            }
        let problem = Problem.alarm(.writesStuck, of: me.name, "\(me): \(cause)", remedy: remedy)
            .aged(from: writesStalledAt ?? now, to: now)
        // The alarm is delayed while any member is being stopped on purpose. When the whole cluster is shut
        // down, the primary stops last, so its commits may block after its standbys have gone.
        let isPlanned = document?.members.contains { plannedWork(of: $0.id) == .stop } == true
        return isPlanned ? problem.routine(for: StatusReport.outageDelay) : problem
    }
}
