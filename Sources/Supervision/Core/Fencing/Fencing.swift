import Consensus

// Fencing makes sure that a Postgres without a valid lease cannot accept writes, which prevents a split
// brain. This file has the rules that permit a primary to run, and the rules that stop or kill it.
//
// The guard (`matriarch-guard`) is the parent process of Postgres. The agent *arms* the guard to let Postgres
// run as the primary for one Raft term, called the *epoch*, until a deadline. Each renewal of the leader's
// lease moves the deadline. At the deadline the guard kills or suspends Postgres, even if the agent hangs.

extension Rule {
    static let guardGone = Rule(
        name: "guard-gone",
        why: "This member can't be primary without matriarch-guard (the fencing process), so another "
            + "member must become leader.",
        remedy: "find out why matriarch-guard is not running on that member: read the guard's log",
        applies: { $0.isLeader && !$0.isAlone && $0.isGuardGone },
        action: {
            .abdicate(
                "matriarch-guard on \($0.me) is still not running: \($0.me) lets its lease expire, "
                    + "so that another member can become the leader"
            )
        }
    )

    static let guardUnknown = Rule(
        name: "guard-unknown",
        why: "Until matriarch-guard (the fencing process) answers, the agent can't know whether the local "
            + "Postgres may write.",
        remedy: "find out why matriarch-guard is not running on that member: read the guard's log",
        applies: { $0.fence.report == nil }, action: { _ in .wait("matriarch-guard does not answer") })

    static let overthrown = Rule(
        name: "overthrown",
        why:
            "Postgres is killed because another member was elected leader: any new write on this "
            + "member would be lost.",
        applies: { $0.isOverthrown && $0.fence.isPostgresAlive },
        action: { node in
            let leader = node.raft.leader?.name ?? "another member"
            return .kill(
                "this member's term as leader (\(node.fence.armedEpoch ?? 0)) is over, and \(leader) is "
                    + "the leader in term \(node.raft.term)")
        })

    static let promotionAbandoned = Rule(
        name: "promotion-abandoned",
        why:
            "Postgres is being killed: this member lost the leadership during its promotion, and "
            + "pg_promote() can't be cancelled.",
        applies: { $0.fence.isPostgresAlive && $0.isPromotionOrphaned },
        action: {
            .kill("this member's term as leader (\($0.fence.armedEpoch ?? 0)) ended during the promotion")
        })

    static let leaseEnding = Rule(
        name: "lease-ending",
        why: "A primary that can't reach a majority of the voters must stop "
            + "before its lease expires.",
        applies: { node in
            guard node.fence.isPostgresAlive, let due = node.leaseShutdownDue, node.hasLedHere,
                node.jobs.foreground?.order.kind != .stop
            else { return false }
            return node.now >= due && !node.switchover.isClosed
        },
        action: { node in
            guard node.jobs.foreground == nil else {
                return .wait("matriarch-guard will kill Postgres when the primary's lease expires")
            }
            let left = max((node.fence.report?.deadline ?? node.now) - node.now, .milliseconds(1))
            return .order(.stop(bound: left))
        })

    static let disarmTheDead = Rule(
        name: "disarm-the-dead",
        why: "Postgres is down, so the agent withdraws its permission to run as primary. Only a new "
            + "election can restore that.",
        applies: { $0.fence.armedEpoch != nil && !$0.fence.isPostgresAlive && !$0.isEntitledToEpoch },
        action: { _ in .disarm })

    static let doomedRelease = Rule(
        name: "doomed-release",
        why:
            "The killed Postgres processes are stuck on disk I/O but can't write, so the leader can "
            + "safely step down at once.",
        applies: { node in
            node.isLeader && node.fence.isKillPending && node.fence.armedEpoch == nil
                && (node.switchover.isClosed || !node.switchover.isRunning && node.restartCandidate != nil)
        },
        action: { node in
            .release(
                to: node.switchover.run?.target ?? node.restartCandidate,
                "\(node.me) steps down as leader after Matriarch killed its Postgres. Some processes "
                    + "are stuck in the kernel, but they can't write any more, so another member can "
                    + "safely take over"
            )
        })

    static let unprovenDeath = Rule(
        name: "unproven-death",
        why:
            "Postgres had to stop, but its processes are stuck. This leader lets its lease expire, so "
            + "that another can take over.",
        remedy: "repair the disk on which the Postgres processes are stuck, or reboot the machine",
        applies: { $0.isLeader && $0.unkillable != nil && $0.fence.armedEpoch == nil && !$0.isAlone },
        action: {
            .abdicate(
                "\($0.unkillable ?? ""). \($0.me) can't confirm that Postgres has stopped, "
                    + "so it lets its lease expire before another member takes over")
        })

    static let killUnarmed = Rule(
        name: "kill-unarmed",
        why: "Postgres is being killed to prevent two primaries: it runs as primary without the "
            + "cluster's permission (a lease).",
        applies: { $0.fence.isPostgresAlive && $0.fence.armedEpoch == nil && $0.postgres.state == .primary },
        action: { _ in .kill("it runs as primary, but matriarch-guard is not enforcing a lease for it") })

    static let arm = Rule(
        name: "arm",
        why: "Before Postgres may write, matriarch-guard (the fencing process) must be told when the "
            + "primary's lease expires.",
        applies: { node in
            node.isLeader && node.isPrimaryOnRecord && node.view.primary?.epoch == node.raft.term
                && node.fence.armedEpoch != node.raft.term && node.hasLeaseTimeLeft
                && !node.switchover.isRunning
        },
        action: { _ in .arm })

    static let awaitLease = Rule(
        name: "await-lease",
        why: "Postgres may not write until a majority of the voters has granted the lease.",
        remedy: "bring back a majority of the voters",
        applies: { node in
            node.isLeader && node.isPrimaryOnRecord && node.view.primary?.epoch == node.raft.term
                && node.fence.armedEpoch != node.raft.term && !node.switchover.isRunning
        },
        action: { _ in .wait("waiting for a majority of the voters to grant the lease") })

    static let leaseRunsOut = Rule(
        name: "lease-runs-out",
        why: "Postgres stays stopped, because this member's permission to run the primary (its lease) "
            + "is about to expire.",
        remedy: "bring back a majority of the voters",
        applies: { node in
            node.isCurrentPrimary && node.postgres.state == .stopped
                && node.fence.armedEpoch == node.raft.term
                && !node.switchover.isRunning && node.isLeaseRunningOut
        },
        action: { _ in .wait("no majority of the voters answers, and the lease is about to expire") })
}

extension Node {
    /// Whether the guard has not answered for a whole lease duration, which is longer than a restart of the
    /// guard takes.
    var isGuardGone: Bool { fence.report == nil && now - (fence.lostAt ?? startedAt) >= raft.timings.lease }

    /// Whether the local guard still permits a primary for an old term, although another member is or was the
    /// Raft leader in a later term. Any write to the local Postgres would then be lost.
    var isOverthrown: Bool {
        guard let epoch = fence.armedEpoch else { return false }
        if fence.overthrownTerm >= epoch { return true }
        if let leader = raft.leader, leader != me, raft.term > epoch { return true }
        guard let primary = document?.primary else { return false }
        return primary.epoch > epoch && primary.member != me
    }

    /// Whether the guard is armed for a promotion that has not finished, and this member is no longer the
    /// Raft leader of the term in which the promotion began.
    var isPromotionOrphaned: Bool {
        guard let epoch = fence.armedEpoch else { return false }
        if isLeader, raft.term == epoch { return false }
        guard let document, document.primary?.member == me else { return true }
        return !document.hasOpenPrimary
    }

    /// Whether this member may restart its dead Postgres as the primary in the term that the guard is armed
    /// for. If it may not, the rule `disarmTheDead` disarms the guard.
    fileprivate var isEntitledToEpoch: Bool {
        isLeader && fence.armedEpoch == raft.term && isCurrentPrimary && !switchover.isStopped && !isStopping
            && hasLeaseTimeLeft && !mustGiveUpPrimaryRole && !isPrimaryRetired
    }

    /// Whether the local Postgres is certain not to write. The guard must be disarmed, and Postgres must be
    /// either confirmed dead, or a standby that was not chosen as the primary in the current term.
    ///
    /// A Postgres that merely does not answer is not fenced until it is dead, because it may be a primary
    /// that the guard is still killing.
    var isFenced: Bool {
        fence.armedEpoch == nil
            && (!fence.isPostgresAlive || postgres.state == .standby && view.primary?.epoch != raft.term)
    }

    /// Whether this agent process is the Raft leader, or has let clients connect to its primary at some time.
    /// Only then does the agent shut Postgres down ahead of the guard's deadline. An agent that has just
    /// restarted instead tries to be elected again, and leaves the fencing to the guard if that fails.
    fileprivate var hasLedHere: Bool { leadership != nil || postgres.wasPrimary }

    /// Moves the guard's deadline forward after the lease was renewed, and tells the guard whether to suspend
    /// or kill Postgres at that deadline. Sends nothing if neither has changed.
    mutating func renewGuard() {
        guard let guardReport = fence.report, guardReport.epoch == raft.term, isLeader, !switchover.isStopped,
            let deadline = guardDeadline, !guardReport.isSuspended,
            deadline > guardReport.deadline || maySuspend != fence.suspends
        else { return }
        emit(fence.renew(epoch: raft.term, until: deadline, suspends: maySuspend))
    }

    /// Tells the guard immediately when `maySuspend` changes. Waiting for the next lease renewal would be
    /// unsafe: the renewal may never come, and the guard would then suspend a Postgres that must be killed.
    mutating func updateLeaseExpiry() {
        if maySuspend != fence.suspends { renewGuard() }
    }

    /// The time at which the guard must start killing Postgres, so that all processes are gone when the lease
    /// expires. It is nil while this member holds no lease.
    private var guardDeadline: Instant? { raft.leaseEnd.map { $0 - raft.heldTimings.killMargin } }

    /// The time at which the agent must begin to shut down the primary if the lease is not renewed, so that
    /// the shutdown can finish before the guard's deadline. It is nil if the guard is disarmed, if Postgres
    /// is dead or suspended, or if the agent leaves the stop to the guard (`usesWholeLease`).
    var leaseShutdownDue: Instant? {
        guard !usesWholeLease, let guardReport = fence.report, let epoch = guardReport.epoch,
            guardReport.isPostgresAlive, !guardReport.isSuspended
        else {
            return nil
        }
        // After a renewal, the new deadline is sent to the guard immediately, but the guard's report
        // confirms it only later. The new deadline is therefore used even before it is confirmed.
        let told = epoch == raft.term ? guardDeadline : nil
        return max(guardReport.deadline, told ?? guardReport.deadline) - raft.heldTimings.timeToStop
    }

    /// Whether this member has no lease, or so little of it is left that a primary would have to begin
    /// shutting down now.
    fileprivate var isLeaseRunningOut: Bool {
        guard let guardDeadline else { return true }
        return guardDeadline - raft.heldTimings.timeToStop <= now
    }

    /// Whether this member holds a lease whose `guardDeadline` is still in the future.
    var hasLeaseTimeLeft: Bool {
        guard let guardDeadline else { return false }
        return guardDeadline > now
    }

    mutating func kill(because reason: String) {
        // The kill request is repeated until no process is left, which may never happen. Only the first
        // request is logged as an event.
        let isFirst = fence.killingSince == nil
        guard let effect = fence.kill(because: reason, at: now) else { return }
        emit(effect)
        if isFirst { record(.fenced, .warning, "killing Postgres on \(me): \(reason)") }
    }

    mutating func arm() {
        guard let deadline = guardDeadline else { return }
        if let effect = fence.arm(epoch: raft.term, until: deadline, suspends: maySuspend, at: now) {
            emit(effect)
        }
    }

    mutating func disarm() {
        if let effect = fence.disarm(at: now) { emit(effect) }
    }

    /// How long Postgres processes may survive a kill before they count as stuck. The value is five times the
    /// measured time that it takes to kill a busy Postgres.
    private static let deathTimeout = Duration.seconds(1)

    /// A description of the fault if Postgres processes have survived a kill, and nil otherwise. Such
    /// processes are blocked in the kernel, where no signal reaches them and from where they acknowledge
    /// nothing.
    var unkillable: String? {
        guard fence.isPostgresAlive, let since = fence.killingSince, now - since >= Node.deathTimeout else {
            return nil
        }
        return "its Postgres was killed, but some of its processes are stuck in the kernel"
    }
}
