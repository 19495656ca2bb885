import Consensus

/// The rules by which the Raft leader starts, configures and keeps its Postgres as the primary, or gives that
/// role up.
extension Rule {
    static let awaitCommit = Rule(
        name: "await-commit",
        why: "The leader commits one change of the cluster's configuration at a time.",
        applies: { $0.isLeader && !$0.raft.canPropose && !$0.needsFreeze },
        action: { _ in .wait("a change of the cluster's configuration is being committed") })

    static let resume = Rule(
        name: "resume",
        why:
            "This member won a new leader election while its Postgres kept running, so it continues as "
            + "the primary.",
        applies: { $0.canResume },
        action: { node in
            .resume(node.documentWithEpoch())
        })

    static let reopen = Rule(
        name: "reopen",
        why: "The last primary has every acknowledged write, so it starts again without a promotion.",
        applies: { $0.canReopen },
        action: { node in
            .propose(
                node.documentWithEpoch(),
                "\(node.me) was the last primary and is being started as primary again")
        })

    static let spentEpoch = Rule(
        name: "spent-epoch",
        why: "A primary that was stopped or fenced must win a new election before it accepts writes again.",
        applies: { node in
            node.isLeader && node.isPrimaryOnRecord && node.view.primary?.epoch == node.raft.term
                && (node.fence.report?.highestDisarmed ?? 0) >= node.raft.term && node.fence.armedEpoch == nil
                && !node.switchover.isRunning
                && !(node.fence.isPostgresAlive && node.postgres.state != .standby)
        },
        action: { node in
            .release(
                to: node.restartCandidate,
                "\(node.me) was stopped as primary in term \(node.raft.term) and must be elected again "
                    + "before it accepts writes")
        })

    static let awaitDoors = Rule(
        name: "await-doors",
        why: "Before Postgres restarts, all proxies must pause clients. Otherwise clients could read "
            + "commits that no standby has.",
        applies: { node in
            node.isCurrentPrimary && node.postgres.state == .stopped && !node.switchover.isRunning
                && !node.unwarnedProxies.isEmpty
        },
        action: { node in
            let names = node.unwarnedProxies.map(\.name).joined(separator: ", ")
            return .wait("waiting for the proxy on \(names) to stop routing clients to \(node.me)")
        })

    static let startPrimary = Rule(
        name: "start-primary",
        why: "This member is the primary and matriarch-guard is active, so the agent starts Postgres.",
        applies: { node in
            node.isCurrentPrimary && node.postgres.state == .stopped
                && node.fence.armedEpoch == node.raft.term
                && !node.switchover.isRunning && node.postgres.report?.unusable == nil
                && node.startObstacle == nil && !node.needsNewTimeline
                && node.mayTry(.startPrimary)
        },
        action: { node in
            guard var configuration = node.managedConfiguration(asPrimary: true) else { return .wait(nil) }
            configuration.knownWALEnd = node.postgres.reached?.lsn
            return .order(.startPrimary(configuration))
        })

    static let abandonRecovery = Rule(
        name: "abandon-recovery",
        why:
            "A standby finished replaying its WAL while the primary is still in crash recovery, so the "
            + "standby takes over.",
        applies: { $0.isStandbyFasterThanRecovery },
        action: { node in
            let successor = node.restartCandidate?.name ?? "a standby"
            let reason = "the primary is still in crash recovery, and \(successor) can take over sooner"
            // A start operation that is still running is cancelled instead. If Postgres were killed under it,
            // the operation would look for the cause in the Postgres settings.
            return node.jobs.foreground == nil ? .kill(reason) : .cancelOrder(reason)
        })

    static let abandonOrphans = Rule(
        name: "abandon-orphans",
        why:
            "The postmaster has died. The agent kills the remaining backends, so that the failover need "
            + "not wait for them.",
        applies: { node in
            node.fence.isPostgresAlive && node.fence.report?.wasKilled == true && node.isCurrentPrimary
                && node.jobs.foreground == nil && !node.switchover.isRunning && node.canBeSucceeded
        },
        action: { _ in
            .kill(
                "its postmaster was killed, and the remaining backends would delay the failover")
        })

    static let awaitPrimary = Rule(
        name: "await-primary",
        why: "Postgres must finish starting, crash recovery included, before it accepts writes.",
        remedy: "read the server log on that member: it shows the recovery's progress or its error",
        applies: { $0.isCurrentPrimary && !$0.switchover.isRunning && $0.postgres.state != .primary },
        action: { node in
            .wait(
                node.postgres.report?.unusable ?? node.hang ?? node.startObstacle ?? node.jobs.failureText
                    ?? node.postgresCondition)
        })

    static let configurePrimary = Rule(
        name: "configure-primary",
        why: "Replication slots, pg_hba.conf, roles and synchronous standbys must match the cluster's "
            + "configuration.",
        applies: { node in
            node.writesAsPrimary && node.jobs.background == nil && node.mayTry(.configure)
                && !node.switchover.isClosed
                && node.managedConfiguration(asPrimary: true) != node.postgres.applied
        },
        action: { node in
            guard let configuration = node.managedConfiguration(asPrimary: true) else { return .wait(nil) }
            return .order(.configure(configuration))
        })

    static let intentPrimary = Rule(
        name: "intent-primary",
        why: "The agent records in its state file that this primary accepts clients, so that it still "
            + "knows after a restart.",
        applies: { $0.isOpen && $0.store.data.intent != .primary(epoch: $0.raft.term) },
        action: { node in
            var record = node.store.data
            record.intent = .primary(epoch: node.raft.term)
            return .write(record)
        })

    static let checkpointAfterPromotion = Rule(
        name: "checkpoint-after-promotion",
        why: "A checkpoint is run after a promotion, because pg_rewind and restarts need one on the new "
            + "timeline.",
        applies: { node in
            node.isConfigured && !node.hasExternalUpstream && node.jobs.checkpoint == nil
                && node.leadership?.primary.isCheckpointed == false
                && node.postgres.report?.checkpointTimeline != node.document?.primary?.timeline
                && node.mayTry(.checkpoint) && !node.isOpeningUnderWay
                && (node.isOpen || node.isRewindAwaited)
        },
        action: { _ in .order(.checkpoint()) })

    static let primary = Rule(
        name: "primary", why: "This member is the elected leader and runs Postgres as the primary.",
        remedy:
            "wait, because the agent retries by itself. Act only if the reason is a Postgres error "
            + "(connect with psql to the leader's postgres_port and fix it) or missing standbys "
            + "(bring them back)",
        applies: { $0.isCurrentPrimary }, action: { _ in .wait(nil) })
}

extension Node {
    /// The number of consecutive starts of Postgres that may fail to open the primary to clients. After that
    /// many, another member should become the primary.
    private static let restartLimit = 2

    /// Whether the new primary may have to wait for a member that needs pg_rewind before it can accept
    /// clients.
    ///
    /// Only that case justifies a forced checkpoint before clients are let in. The checkpointer does not
    /// reload its settings during a checkpoint, so commits would keep waiting for a standby that has been
    /// dropped from the synchronous set.
    fileprivate var isRewindAwaited: Bool {
        guard let document, let leadership else { return false }
        // The rewind is not needed yet if another synchronous standby is reachable. That standby will soon
        // either stream from this primary or be dropped from the synchronous set.
        let opensWithoutRewind =
            document.leastAcknowledgements == 0 && now - leadership.startedAt < settings.syncDrop * 10
            && document.durability.target.members.contains {
                $0 != me && $0 != document.formerPrimary && isReachable($0)
            }
        return !opensWithoutRewind
            && peers.reports.contains { heard in
                guard heard.member != me, isReachable(heard.member), heard.report.endInFiles == nil else {
                    return false
                }
                let standing = heard.report.position.flatMap { document.historyRelation(of: $0) }
                return heard.report.dataState == .rewinding || standing == .diverged || standing == .unknown
            }
    }

    /// Whether another member can take over at once and has every acknowledged write. A takeover is then
    /// better than restarting the local Postgres, whose crash recovery has no time limit.
    fileprivate var canBeSucceeded: Bool {
        guard let document, document.durability.isQuorum, requests.restart?.phase != .stopOrdered,
            let successor = restartCandidate,
            document.durability.counts(successor), !hasMuchToReplay(successor)
        else { return false }
        return document.durability.syncSets.allSatisfy { syncSet in
            let there = syncSet.members.count { member in
                member != me && isReachable(member) && peers.report(of: member)?.report.dataState == .valid
            }
            return there >= syncSet.frozenNeeded
        }
    }

    /// Whether the local primary is still in crash recovery while a standby is ready to take over. Crash
    /// recovery and the standbys' replay run at the same time, and whichever finishes first serves as the
    /// primary.
    fileprivate var isStandbyFasterThanRecovery: Bool {
        guard postgres.state == .starting, isCurrentPrimary, fence.armedEpoch == raft.term,
            let run = leadership?.primary,
            run.restarts > 0, !run.isStoppedOnPurpose, !isStopping, !isInFailoverLoop
        else { return false }
        // If Postgres did not die in this term, the last primary is being started again after an election. It
        // is not abandoned before its start operation has ended.
        let hasHadItsTurn =
            jobs.foreground.map { $0.order.kind == .startPrimary && run.diedAt != nil } ?? true
        return hasHadItsTurn && canBeSucceeded && restartCandidate.map(wasRecentlyOfferedLeadership) == false
    }

    /// Whether this member should give up the primary role, because its Postgres has not come back and
    /// another member may do better.
    var mustGiveUpPrimaryRole: Bool {
        guard let run = leadership?.primary, jobs.foreground == nil else { return false }
        if !fence.isPostgresAlive, needsNewTimeline { return true }
        if run.isStoppedOnPurpose, run.restarts == 0 { return false }
        if run.diedAt != nil, !fence.isPostgresAlive, health.isHandoverDue || !breaksLoop && canBeSucceeded {
            return true
        }
        // In a crash loop that a failover would not cure, Postgres is restarted after every crash, so only
        // starts that fail count towards the limit.
        let attempts = breaksLoop ? jobs.failureCount(of: .startPrimary) : run.restarts
        guard attempts >= Node.restartLimit || postgres.report?.unusable != nil || startObstacle != nil else {
            return false
        }
        return restartCandidate != nil
    }
}
