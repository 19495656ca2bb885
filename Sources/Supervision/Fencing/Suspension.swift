import Consensus

// A primary whose lease ends is suspended, and goes on if no other member was promoted
// (docs/internals/suspension.md). While it is suspended no later rule is asked.

extension Rule {
    static let suspendedKill = Rule(
        name: "suspended-kill",
        why:
            "Postgres was suspended when its lease expired, and is being killed: waking it for a clean "
            + "shutdown could allow writes.",
        applies: { $0.isSuspended && $0.reasonNotToWake != nil },
        action: {
            .kill(
                "its processes were suspended when the primary's lease expired. They can't be "
                    + "resumed, because \($0.reasonNotToWake ?? "")")
        })

    static let suspendedCampaign = Rule(
        name: "suspended-campaign",
        why: "Postgres was suspended when its lease expired. To resume, this member must win an "
            + "election, to rule out a new primary.",
        applies: { $0.isSuspended && ($0.isLeader ? $0.armedEpoch == $0.raft.term : !$0.raft.isResuming) },
        action: { _ in .campaign })

    static let suspendedResume = Rule(
        name: "suspended-resume",
        why: "This member was elected again and no other was promoted meanwhile, so it continues as primary.",
        applies: { $0.isSuspended && $0.raft.canPropose && !$0.holdsPrimacy },
        action: { .resume($0.documentWithEpoch()) })

    static let wake = Rule(
        name: "wake",
        why: "A new election has confirmed this primary, so its suspended processes are resumed.",
        applies: { $0.isSuspended && $0.holdsPrimacy && $0.leaseAhead }, action: { _ in .arm })

    static let suspended = Rule(
        name: "suspended",
        why: "The primary's lease has expired, so all Postgres processes are suspended until the voters "
            + "renew it.",
        remedy: "bring back a majority of the voters", applies: { $0.suspendedUntil != nil },
        action: { _ in .wait("Postgres is suspended until a majority of the voters confirms this primary") })
}

extension ClusterDocument {
    var maySuspendPrimary: Bool { suspendsPrimary && durability.waitsForStandby }

    /// How long sessions outlive their route to the primary.
    public var sessionGrace: Duration {
        maySuspendPrimary ? max(lease, Timings.suspension + Timings.headStart) : lease
    }
}

extension Node {
    var isSuspended: Bool { fence.report?.isSuspended == true }

    /// When the guard kills. It is set from the deadline on, when the guard's report may still be on its way.
    var suspendedUntil: Instant? {
        guard let end = fence.report?.suspensionEnd, let deadline = fence.report?.deadline, now >= deadline
        else { return nil }
        return end
    }

    /// Frozen standbys would fence this primary too, so its guard alone ends its lease.
    var usesWholeLease: Bool { view.waitsForStandby && settings.leastLease == nil }

    /// Whether the guard may suspend Postgres at the deadline. Any SIGCONT undoes that fence.
    var maySuspend: Bool {
        guard view.maySuspendPrimary, usesWholeLease, holdsPrimacy, let run = leadership?.primary,
            let accepted = raft.hard.accepted?.document
        else { return false }
        return accepted.maySuspendPrimary && accepted.voters.contains(me) && reasonNotToWake == nil
            && (run.openedAt != nil || run.isResumed && run.diedAt == nil && wasOpened)
    }

    fileprivate var reasonNotToWake: String? {
        guard let epoch = armedEpoch, isPrimaryOnRecord, hasOpenLineage, epoch >= view.lineage?.epoch ?? .max
        else { return "\(me) is no longer the cluster's primary" }
        if Generation(of: epoch) != Generation(of: raft.term) { return "`matriarch quorum force` was run" }
        if isStopping || jobs.foreground != nil {
            return "the agent is shutting down, or is running another operation on Postgres"
        }
        if view.isDemoting { return "the cluster was demoted to a standby cluster" }
        if switchover.isRunning { return "a switchover is under way" }
        return isHeldForUpgrade || holdsOtherSystem ? "an upgrade is under way" : nil
    }

    mutating func campaignToWake() {
        drive(.stepDown)
        drive(.resume)
    }

    mutating func suspensionBegan() {
        writeTrail.suspended(at: now)
        if let round = jobs.archive { emit(.cancelOrder(round.id)) }
        record(
            .suspended, .warning,
            "Postgres on \(me) was suspended, because the voters did not renew its lease as primary in "
                + "time")
    }

    /// Says why the guard has killed a primary by itself.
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

    /// Whether the report only shows that Postgres was suspended.
    func isOfSuspension(_ report: PostgresReport) -> Bool {
        if report.state == .primary || armedEpoch == nil || !isAlive { return false }
        if suspendedUntil != nil { return true }
        guard let woke = fence.wokeAt else { return false }
        return report.takenAt <= woke
            || report.state == .unresponsive && now - woke < HealthReport.timeout / 2
    }
}
