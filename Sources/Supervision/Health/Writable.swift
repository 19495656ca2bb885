public import Consensus

// Whether the local primary is writable, by its lease and its write probe.

extension Node {
    /// Until when this node may call itself the writable primary; nil when it is not.
    public var writableUntil: Instant? {
        guard isOpen || isResuming, let deadline = fence.report?.deadline, let passed = health.writes.passed,
            !health.writes.hasFailed
        else {
            return nil
        }
        return clientBar == nil ? min(deadline, passed + WriteCheck.validity) : nil
    }

    /// Whether this primary takes clients, so that a probe should check that they can write.
    public var wantsWriteProbe: Bool { isOpen || isResuming }

    /// A restarted agent has found its primary taking clients under the lease of the previous agent, and has
    /// not opened it in a term of its own yet.
    var isResuming: Bool { writesSinceBefore && postgres.state == .primary && !postgres.wasPrimary }

    /// The agent has just started, and a health check would fail only because it has not looked yet.
    public var isInspecting: Bool {
        if health.sample == nil { return true }
        if view.isWitness { return false }
        guard fence.report != nil, postgres.report != nil else { return true }
        return wantsWriteProbe && health.writes.passed == nil && !health.writes.hasFailed
    }

    /// Whether a decision waits for the standbys' acknowledgements, so that Postgres should be polled often.
    public var wantsCloseLook: Bool { keepsSyncStandbys && postgres.securedAt != nil && !isSecured }

    var isWritable: Bool { writableUntil.map { now < $0 } ?? false }

    /// Why the open primary here is not writable; nil when it is.
    var writesStandStill: String? {
        guard isOpen, !isWritable else { return nil }
        if let clientBar { return clientBar.reason }
        if let failure = health.writes.failure {
            return "the agent's test write to Postgres failed: \(failure)"
        }
        guard let passed = health.writes.passed else {
            return "the agent's first test write to the primary has not committed yet"
        }
        return
            "commits have been blocked for \((now - passed).milliseconds / 1000) s; possible causes: a "
            + "hung disk, or synchronous standbys that do not acknowledge commits"
    }

    mutating func watchWrites() { if !wantsWriteProbe { health.writes = WriteCheck() } }

    var stuckWrites: Problem? {
        guard let opened = leadership?.primary.openedAt,
            now - (health.writes.passed ?? opened) > WriteCheck.validity, clientBar == nil,
            let cause = writesStandStill
        else { return nil }
        let problem = Problem.alarm(
            .writesStuck, of: me.name, "\(me): \(cause)",
            remedy: health.writes.hasFailed
                ? "read the server log on \(me)"
                : "check the disk of \(me), and the synchronous standbys in `matriarch status`")
        // The primary is the last to go when the whole cluster is shut down.
        let isPlanned = document?.members.contains { plannedWork(of: $0.id) == .stop } == true
        return isPlanned ? problem.routine(for: StatusReport.outageDelay) : problem
    }
}
