import Consensus

// With `lease_expiry = suspend`, the guard (`matriarch-guard`, the parent process of Postgres) suspends a
// primary with SIGSTOP when its lease expires, instead of killing it. The primary continues if its member
// wins a new election and no other member was promoted meanwhile (docs/internals/suspension.md).
//
// While Postgres is suspended, one of the rules in this file always applies, so the rules that follow them in
// the rule table are not evaluated.

extension Rule {
    static let suspendedKill = Rule(
        name: "suspended-kill",
        why:
            "Postgres was suspended when its lease expired, and is being killed: waking it for a clean "
            + "shutdown could allow writes.",
        applies: { $0.fence.isSuspended && $0.reasonNotToWake != nil },
        action: {
            .kill(
                "its processes were suspended when the primary's lease expired. They can't be "
                    + "resumed, because \($0.reasonNotToWake ?? "")")
        })

    static let suspendedCampaign = Rule(
        name: "suspended-campaign",
        why: "Postgres was suspended when its lease expired. To resume, this member must win an "
            + "election, to rule out a new primary.",
        applies: {
            $0.fence.isSuspended && ($0.isLeader ? $0.fence.armedEpoch == $0.raft.term : !$0.raft.isResuming)
        },
        action: { _ in .campaign })

    static let suspendedResume = Rule(
        name: "suspended-resume",
        why: "This member was elected again and no other was promoted meanwhile, so it continues as primary.",
        applies: { $0.fence.isSuspended && $0.raft.canPropose && !$0.isCurrentPrimary },
        action: { .resume($0.documentWithEpoch()) })

    static let wake = Rule(
        name: "wake",
        why: "A new election has confirmed this primary, so its suspended processes are resumed.",
        applies: { $0.fence.isSuspended && $0.isCurrentPrimary && $0.hasLeaseTimeLeft }, action: { _ in .arm }
    )

    static let suspended = Rule(
        name: "suspended",
        why: "The primary's lease has expired, so all Postgres processes are suspended until the voters "
            + "renew it.",
        remedy: "bring back a majority of the voters", applies: { $0.suspendedUntil != nil },
        action: { _ in .wait("Postgres is suspended until a majority of the voters confirms this primary") })
}

extension ClusterDocument {
    var maySuspendPrimary: Bool { suspendsPrimary && durability.waitsForStandby }

    /// How long the proxies keep existing client sessions open after their route to the primary has expired.
    /// If the primary may be suspended, this period covers the longest possible suspension.
    public var sessionGrace: Duration {
        maySuspendPrimary ? max(lease, Timings.suspension + Timings.headStart) : lease
    }
}

extension Node {
    /// The time at which the guard will kill the suspended Postgres; nil if Postgres is not suspended.
    /// Postgres counts as suspended as soon as the guard's deadline has passed, because the guard's report of
    /// the suspension may arrive later.
    var suspendedUntil: Instant? {
        guard let end = fence.report?.suspensionEnd, let deadline = fence.report?.deadline, now >= deadline
        else { return nil }
        return end
    }

    /// Whether the primary keeps running until the guard's deadline, instead of being shut down by the agent
    /// shortly before. This requires that no watchdog device is in use (`leastLease` is nil), and that
    /// commits wait for a standby. A failover first stops the standbys' replication, which then also keeps
    /// this primary from acknowledging commits.
    var usesWholeLease: Bool { view.waitsForStandby && settings.leastLease == nil }

    /// Whether the guard may suspend Postgres instead of killing it when the lease expires.
    ///
    /// Any SIGCONT would let a suspended primary run again. Suspension is therefore allowed only if commits
    /// wait for a standby, so that a primary that was replaced still cannot acknowledge them.
    var maySuspend: Bool {
        guard view.maySuspendPrimary, usesWholeLease, isCurrentPrimary, let run = leadership?.primary,
            let accepted = raft.hard.accepted?.document
        else { return false }
        return accepted.maySuspendPrimary && accepted.voters.contains(me) && reasonNotToWake == nil
            && (run.openedAt != nil || run.isResumed && run.diedAt == nil && wasOpened)
    }

    /// The reason why a suspended Postgres must be killed rather than continued; nil if it may continue.
    fileprivate var reasonNotToWake: String? {
        guard let epoch = fence.armedEpoch, isPrimaryOnRecord, hasOpenLineage,
            epoch >= view.lineage?.epoch ?? .max
        else { return "\(me) is no longer the cluster's primary" }
        if Generation(of: epoch) != Generation(of: raft.term) { return "`matriarch quorum force` was run" }
        if isStopping || jobs.foreground != nil {
            return "the agent is shutting down, or is running another operation on Postgres"
        }
        if switchover.isRunning, !isPrimaryRetired { return "a switchover is under way" }
        return reasonToKeepPrimaryDown
    }

    mutating func campaignToWake() {
        stepRaft(.stepDown)
        stepRaft(.resume)
    }

    mutating func recordSuspension() {
        record(
            .suspended, .warning,
            "Postgres on \(me) was suspended, because the voters did not renew its lease as primary in "
                + "time")
    }

    /// Logs an event with the reason if the guard has killed the primary on its own after the lease expired.
    ///
    /// - Parameter armed: the guard's previous report, from before the guard withdrew the permission to run a
    ///   primary.
    mutating func recordExpiry(of armed: GuardReport) {
        guard armed.epoch != nil, armed.isPostgresAlive, now >= armed.deadline, fence.killingSince == nil,
            jobs.foreground?.order.kind != .stop
        else { return }
        let isEarly = armed.isSuspended && now < armed.deadline + Timings.suspension
        let why =
            isEarly
            ? "its lease expired, and its processes could not be kept suspended"
            : "its lease as primary was not renewed by a majority of the voters"
        fence.killBegan(at: now)
        record(.fenced, .warning, "killing Postgres on \(me): \(why)")
    }

    mutating func woke(after deadline: Instant) {
        fence.woke(at: now)
        readiness.postgresWoke(at: now)
        record(
            .woken, .notice,
            "Postgres on \(me) runs again after being suspended for \((now - deadline).milliseconds) ms")
    }

    /// Returns whether a probe result should be ignored because it only reflects that Postgres is suspended,
    /// or was suspended until a moment ago.
    func isOfSuspension(_ report: PostgresReport) -> Bool {
        if report.state == .primary || fence.armedEpoch == nil || !fence.isPostgresAlive { return false }
        if suspendedUntil != nil { return true }
        guard let woke = fence.wokeAt else { return false }
        return report.takenAt <= woke
            || report.state == .unresponsive && now - woke < HealthReport.timeout / 2
    }
}
