import Consensus

// The rules that arm the guard, and that end a Postgres which may no longer write.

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
        applies: { $0.isOverthrown && $0.isAlive },
        action: { node in
            let leader = node.raft.leader?.name ?? "another member"
            return .kill(
                "this member's term as leader (\(node.armedEpoch ?? 0)) is over, and \(leader) is "
                    + "the leader in term \(node.raft.term)")
        })

    static let promotionAbandoned = Rule(
        name: "promotion-abandoned",
        why:
            "Postgres is being killed: this member lost the leadership during its promotion, and "
            + "pg_promote() can't be cancelled.",
        applies: { $0.isAlive && $0.isPromotionOrphaned },
        action: { .kill("this member's term as leader (\($0.armedEpoch ?? 0)) ended during the promotion") })

    static let leaseEnding = Rule(
        name: "lease-ending",
        why: "A primary that can't reach a majority of the voters must stop "
            + "before its lease expires.",
        applies: { node in
            guard node.isAlive, let due = node.demotionDue, node.hasLedHere,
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
        applies: { $0.armedEpoch != nil && !$0.isAlive && !$0.isEntitledToEpoch },
        action: { _ in .disarm })

    static let doomedRelease = Rule(
        name: "doomed-release",
        why:
            "The killed Postgres processes are stuck on disk I/O but can't write, so the leader can "
            + "safely step down at once.",
        applies: { node in
            node.isLeader && node.isDoomed && node.armedEpoch == nil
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
        applies: { $0.isLeader && $0.isUnkillable && $0.armedEpoch == nil && !$0.isAlone },
        action: {
            .abdicate(
                "\($0.unkillable ?? ""). \($0.me) can't confirm that Postgres has stopped, "
                    + "so it lets its lease expire before another member takes over")
        })

    static let killUnarmed = Rule(
        name: "kill-unarmed",
        why: "Postgres is being killed to prevent two primaries: it runs as primary without the "
            + "cluster's permission (a lease).",
        applies: { $0.isAlive && $0.armedEpoch == nil && $0.postgres.state == .primary },
        action: { _ in .kill("it runs as primary, but matriarch-guard is not enforcing a lease for it") })

    static let arm = Rule(
        name: "arm",
        why: "Before Postgres may write, matriarch-guard (the fencing process) must be told when the "
            + "primary's lease expires.",
        applies: { node in
            node.isLeader && node.isPrimaryOnRecord && node.view.primary?.epoch == node.raft.term
                && node.armedEpoch != node.raft.term && node.leaseAhead && !node.switchover.isRunning
        },
        action: { _ in .arm })

    static let awaitLease = Rule(
        name: "await-lease",
        why: "Postgres may not write until a majority of the voters has granted the lease.",
        remedy: "bring back a majority of the voters",
        applies: { node in
            node.isLeader && node.isPrimaryOnRecord && node.view.primary?.epoch == node.raft.term
                && node.armedEpoch != node.raft.term && !node.switchover.isRunning
        },
        action: { _ in .wait("waiting for a majority of the voters to grant the lease") })

    static let leaseRunsOut = Rule(
        name: "lease-runs-out",
        why: "Postgres stays stopped, because this member's permission to run the primary (its lease) "
            + "is about to expire.",
        remedy: "bring back a majority of the voters",
        applies: { node in
            node.holdsPrimacy && node.postgres.state == .stopped && node.armedEpoch == node.raft.term
                && !node.switchover.isRunning && node.isLeaseRunningOut
        },
        action: { _ in .wait("no majority of the voters answers, and the lease is about to expire") })
}

extension Node {
    /// Whether the guard has been silent for a lease, which is longer than its restart takes.
    var isGuardGone: Bool { fence.report == nil && now - (fence.lostAt ?? startedAt) >= raft.timings.lease }

    /// Whether another member leads, or led, a later term than the one that the local guard is armed for.
    var isOverthrown: Bool {
        guard let epoch = armedEpoch else { return false }
        if fence.overthrownTerm >= epoch { return true }
        if let leader = raft.leader, leader != me, raft.term > epoch { return true }
        guard let primary = document?.primary else { return false }
        return primary.epoch > epoch && primary.member != me
    }

    /// Whether the guard is armed for an unfinished promotion in a term that this member no longer leads.
    var isPromotionOrphaned: Bool {
        guard let epoch = armedEpoch else { return false }
        if isLeader, raft.term == epoch { return false }
        guard let document, document.primary?.member == me else { return true }
        return !document.hasOpenPrimary
    }

    /// Whether a dead Postgres is to be started again as primary under the armed epoch.
    var isEntitledToEpoch: Bool {
        isLeader && armedEpoch == raft.term && holdsPrimacy && !switchover.isStopped && !isStopping
            && leaseAhead && !mustLetGo && !view.isDemoting
    }

    /// Whether the local Postgres can't write: the guard is disarmed, and Postgres is proven dead or is a
    /// standby that was not made primary in this term.
    ///
    /// A Postgres that does not answer may be a primary that the guard is killing, so only its death counts.
    var isFenced: Bool {
        armedEpoch == nil
            && (!isAlive || postgres.state == .standby && view.primary?.epoch != raft.term)
    }

    /// Whether this agent process has led a term. Only then does it stop Postgres before the guard's
    /// deadline. An agent that has just restarted resumes, or leaves the fencing to the guard.
    var hasLedHere: Bool { leadership != nil || postgres.wasPrimary }

    /// Moves the guard's deadline to the end of the renewed lease, less the kill margin.
    mutating func renewGuard() {
        guard let guardReport = fence.report, guardReport.epoch == raft.term, isLeader, !switchover.isStopped,
            let deadline = guardDeadline, !guardReport.isSuspended,
            deadline > guardReport.deadline || maySuspend != fence.suspends
        else { return }
        emit(fence.renew(epoch: raft.term, until: deadline, suspends: maySuspend))
    }

    /// Tells the guard at once when it may no longer suspend: the next renewal may never come.
    mutating func updateLeaseExpiry() {
        if maySuspend != fence.suspends { renewGuard() }
    }

    /// When the guard must begin to kill for Postgres to be gone by the lease's end.
    var guardDeadline: Instant? { raft.leaseEnd.map { $0 - raft.heldTimings.killMargin } }

    /// When a primary whose lease is not renewed must begin to stop by itself.
    var demotionDue: Instant? {
        guard !usesWholeLease, let guardReport = fence.report, let epoch = guardReport.epoch,
            guardReport.isPostgresAlive, !guardReport.isSuspended
        else {
            return nil
        }
        // The guard gets a new deadline at once but confirms it later, so an extended lease counts already.
        let told = epoch == raft.term ? guardDeadline : nil
        return max(guardReport.deadline, told ?? guardReport.deadline) - raft.heldTimings.timeToStop
    }

    var isAlive: Bool { fence.report?.isPostgresAlive ?? false }

    var isDoomed: Bool { isAlive && fence.report?.isDoomed == true }

    var armedEpoch: Term? { fence.report?.epoch }

    /// Whether so little of the lease is left that a primary would have to begin stopping.
    var isLeaseRunningOut: Bool {
        guard let guardDeadline else { return true }
        return guardDeadline - raft.heldTimings.timeToStop <= now
    }

    var leaseAhead: Bool {
        guard let guardDeadline else { return false }
        return guardDeadline > now
    }

    mutating func kill(because reason: String) {
        // The kill is repeated until no process is left, which may take for ever. One event says so.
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

    /// Five times the measured time to kill a busy Postgres.
    static let deathTimeout = Duration.seconds(1)

    /// Whether Postgres was killed and its processes remain. They are blocked in the kernel, where no signal
    /// reaches them and from where they acknowledge nothing.
    var isUnkillable: Bool { unkillable != nil }

    var unkillable: String? {
        guard isAlive, let since = fence.killingSince, now - since >= Node.deathTimeout else { return nil }
        return "its Postgres was killed, but some of its processes are stuck in the kernel"
    }
}
