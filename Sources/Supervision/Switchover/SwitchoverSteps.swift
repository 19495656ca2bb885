import Consensus

/// The rules that take the primary through a switchover: checkpoint, wait for the target, block new clients,
/// stop Postgres and give up the Raft leadership (docs/internals/switchover.md: Switchover).
extension Rule {
    static let switchoverOvertaken = Rule(
        name: "switchover-overtaken",
        why: "This switchover request was already tried or predates the last election. Only a "
            + "move to another region may continue.",
        applies: { node in
            guard node.writesAsPrimary, let intent = node.document?.switchover else { return false }
            return intent.term != node.raft.term || intent.from != node.me
                || (!node.switchover.isRunning && node.switchover.hasTriedIntent)
        },
        action: { node in
            guard var document = node.document else { return .wait(nil) }
            document.switchover = node.inheritedMove
            return .propose(
                document,
                document.switchover.map {
                    "the move of the primary to \($0.target) in another region continues"
                }
                    ?? "an unfinished switchover was cancelled")
        })

    static let switchoverLostTarget = Rule(
        name: "switchover-lost-target",
        why: "The chosen standby can't take over, so the switchover is abandoned. The primary has "
            + "not been stopped.",
        applies: { node in
            guard let run = node.switchover.run, !run.isClosed || run.hasUnsentCommits else { return false }
            return node.reasonToAbandonSwitchover(with: run) != nil
        },
        action: { node in
            .abandonSwitchover(node.switchover.run.flatMap(node.reasonToAbandonSwitchover) ?? "")
        })

    static let switchoverSkipCheckpoint = Rule(
        name: "switchover-skip-checkpoint",
        why:
            "Postgres can't write to its log, so no checkpoint can finish. The switchover skips it.",
        applies: { $0.switchover.run?.phase == .checkpointing && $0.health.isLogBlocked },
        action: { _ in .update { $0.skipCheckpoint() } })

    static let switchoverCheckpoint = Rule(
        name: "switchover-checkpoint", why: "A checkpoint before the switchover keeps the shutdown short.",
        applies: { $0.switchover.run?.phase == .checkpointing && $0.jobs.checkpoint == nil },
        action: { node in
            let successor = node.switchover.run.flatMap { node.document?.member($0.target) }
            let warming = node.view.joiningUpstream.flatMap { own in
                successor.map { node.view.redirecting(own, to: $0) }
            }
            let isRepeated = node.switchover.run?.checkpointedAt != nil
            return .order(
                .checkpoint(
                    successor: successor.flatMap { node.document?.synchronousName(of: $0) },
                    warming: isRepeated ? nil : warming))
        })

    static let switchoverAwaitCheckpoint = Rule(
        name: "switchover-await-checkpoint", why: "Clients continue to write until the checkpoint is done.",
        applies: { $0.switchover.run?.phase == .checkpointing },
        action: { node in
            let progress = node.jobs.checkpoint?.progress.map { ": \($0)" } ?? ""
            return node.waitWhileClientsWrite("checkpoint before the switchover" + progress)
        })

    static let switchoverAwaitTarget = Rule(
        name: "switchover-await-target",
        why: "The primary stops only when the switchover target is streaming and has the latest "
            + "cluster configuration.",
        applies: { node in
            guard let run = node.switchover.run, !run.isClosed else { return false }
            if node.peers.report(of: run.target)?.report.streaming != true { return true }
            if node.awaitsTarget(of: run) || node.awaitsReplay(in: run) { return true }
            if node.document?.durability.isQuorum == true, node.document?.canCount(run.target) != true {
                return true
            }
            // The target must be connected directly to the primary. A target that streams from a cascading
            // standby would miss the last WAL.
            let mayCascade = node.document?.isMoving == true || node.view.hasCascades
            if mayCascade, !node.isConnected(run.target) { return true }
            return !node.raft.holdsNewest(run.target)
        },
        action: {
            let target = $0.switchover.run?.target.name ?? ""
            return .wait(
                "waiting until \(target) is streaming, is able to take over and has the latest "
                    + "cluster configuration")
        })

    static let switchoverClose = Rule(
        name: "switchover-close",
        why: "During a switchover new clients must wait, and open sessions may finish their work.",
        applies: { $0.switchover.run?.isClosed == false }, action: { _ in .closeClients })

    static let switchoverStop = Rule(
        name: "switchover-stop",
        why: "The primary is stopped with a fast shutdown, which sends all remaining WAL to the "
            + "standbys.",
        applies: { $0.switchover.run?.isStopped == false && $0.fence.isPostgresAlive },
        action: { node in
            let (drain, left) = (node.restOfDrain ?? node.settings.drainTimeout, node.standbysLeftBehind)
            // With a blocked log no session can end, because a terminated session writes to the log.
            let most = node.health.isLogBlocked ? Duration.seconds(1) : drain
            return .order(
                .stop(
                    bound: node.switchoverStopTimeout, draining: min(drain, most), leavingBehind: left,
                    flushingTo: node.finalFlush))
        })

    static let switchoverKill = Rule(
        name: "switchover-kill",
        why:
            "The old primary's shutdown took too long, so it is killed. The switchover waits until "
            + "its processes can no longer run.",
        applies: { node in
            node.switchover.run?.phase == .closed && node.fence.isPostgresAlive
                && node.fence.armedEpoch == nil && !node.fence.isKillPending
                && node.unkillable == nil
        },
        action: { _ in .kill("the shutdown of Postgres took too long for the switchover") })

    static let switchoverStopped = Rule(
        name: "switchover-stopped",
        why: "Postgres has stopped, so this member will not accept writes again before a new election.",
        applies: { $0.switchover.run?.isStopped == false && !$0.fence.isPostgresAlive },
        action: { _ in .update { $0.switchover.postgresStopped() } })

    static let switchoverRelease = Rule(
        name: "switchover-release",
        why: "The old primary gives up the leadership only when it is certain that its Postgres can't "
            + "accept writes.",
        applies: { $0.switchover.isStopped && $0.fence.armedEpoch == nil && $0.isLeader },
        action: { node in
            let target = node.switchover.run?.target
            return .release(
                to: target,
                "\(node.me) has stopped Postgres and passes the leadership to "
                    + "\(target?.name ?? "the best standby")"
            )
        })

    static let startSwitchover = Rule(
        name: "start-switchover",
        why: "A majority of the voters has stored the switchover request, so the switchover begins.",
        applies: { $0.isSwitchoverPending },
        action: { node in
            let target = node.document?.switchover?.target ?? node.me
            return .update { $0.switchover.begin(to: target, at: $0.now) }
        })
}

extension Node {
    /// The deadline until which open sessions may finish their work while this primary accepts no new
    /// clients. This applies to a switchover, a restart, an upgrade and a demotion of the cluster. Nil if no
    /// sessions are being drained.
    var drainsUntil: Instant? {
        if let since = view.isHeldForUpgrade ? upgrading.since : leadership?.demotion.since, writesAsPrimary,
            settings.drainTimeout > .zero
        {
            return since + settings.drainTimeout + switchoverStopTimeout
        }
        if isClosedForRestart, writesAsPrimary {
            return sessionMove?.drainEnd.map { $0 + settings.stopTimeout }
        }
        guard let run = switchover.run, run.isClosed, !run.isStopped, writesAsPrimary else { return nil }
        return run.drainsUntil
    }

    /// Makes new clients wait from now on, and sends a heartbeat at once so that the other nodes do the same.
    fileprivate mutating func closeClients() {
        let drains = settings.drainTimeout > .zero
        // The proxies disconnect the remaining sessions at this deadline. It includes time for the shutdown,
        // because hundreds of backends need seconds to send their last error message to their clients.
        let end = now + settings.drainTimeout + max(switchoverStopTimeout, Node.usualStopTimeout)
        switchover.closeClients(drainingUntil: drains ? end : nil, at: now)
        sessionMove?.close(draining: settings.drainTimeout, at: now)
        stepRaft(.beat)
    }

    fileprivate mutating func skipCheckpoint() {
        if let job = jobs.cancelSwitchoverCheckpoint() { emit(.cancelOrder(job.id)) }
        switchover.checkpointEnded(shortest: nil, position: nil, at: now)
        switchover.checkpointBecameStale()
    }

    fileprivate mutating func offerSwitchover(_ document: ClusterDocument, _ text: String) -> Bool {
        switchover.offered(at: now)
        return propose(document, text)
    }

    /// How long a switchover waits for Postgres to stop before matriarch-guard, its parent process, kills it.
    /// With asynchronous replication this is the full `stop_timeout`, because WAL that has not been sent may
    /// exist nowhere else. A Postgres that can't write to its log would never finish its shutdown, so it is
    /// killed once the target has all WAL.
    var switchoverStopTimeout: Duration {
        if health.isLogBlocked { return Node.shortStopTimeout }
        guard let document, document.durability.isQuorum else { return settings.stopTimeout }
        guard let run = switchover.run, run.expectsSlowShutdown else { return Node.usualStopTimeout }
        // The other standbys suffice without this member, so the shutdown is cut short. Half a second is
        // enough to send the last WAL, which often saves this member from needing a rewind.
        if isDispensable(for: run.target) { return Node.shortStopTimeout }
        // If commits on the new primary need this member as a synchronous standby, allow a full shutdown.
        // After a kill they would wait for this member's crash recovery, which takes longer.
        return document.leastAcknowledgements > 0 ? settings.stopTimeout : Node.usualStopTimeout
    }

    /// The wait for the switchover target if the shutdown may be killed at `switchoverStopTimeout`; otherwise
    /// nil. The target must succeed with asynchronous replication, because a Postgres with a blocked log
    /// can't start again to supply the missing WAL.
    fileprivate var finalFlush: FinalFlush? {
        guard let run = switchover.run, let document, let target = document.member(run.target) else {
            return nil
        }
        let isQuorum = document.durability.isQuorum
        guard health.isLogBlocked || run.expectsSlowShutdown && isQuorum else { return nil }
        return FinalFlush(to: document.synchronousName(of: target), isRequired: !isQuorum)
    }

    /// The application names of the standbys that a planned shutdown does not wait for. Clients are waiting
    /// to write again, and these standbys can get the missing WAL from the next primary.
    var standbysLeftBehind: [String] {
        document?.standbysLeftBehind(successor: switchover.run?.target) ?? []
    }

    private static let shortStopTimeout = Duration.milliseconds(500)
    private static let usualStopTimeout = Duration.seconds(5)
    private static let reconnectTime = Duration.seconds(5)
    /// The amount of WAL, in bytes, written after the last checkpoint from which the shutdown is expected to
    /// be slow. That much WAL means more dirty pages than a disk can write quickly.
    private static let staleBytes: UInt64 = 128 << 20

    private mutating func watchSwitchover() {
        guard let run = switchover.run, run.phase == .preparing, let lag = replayLag(of: run.target) else {
            return
        }
        switchover.targetLags(by: lag, at: now)
        let written = postgres.report?.position.flatMap { run.checkpointedAt?.behind($0.lsn) }
        if written ?? 0 > Node.staleBytes { switchover.checkpointBecameStale() }
    }

    /// Whether the switchover waits for a target that is only temporarily unable to take over, for example
    /// because it lags or has restarted since its last status report. A node that is being stopped waits only
    /// for a lagging target, and otherwise chooses another member.
    fileprivate func awaitsTarget(of run: Switchover.ActiveSwitchover) -> Bool {
        guard let region = document?.wantedRegion else { return false }
        // Lag is ignored at the start of the switchover, because every standby appears to lag after the WAL
        // switch that follows a quick checkpoint.
        if isCatchingUp(run.target, in: region) { return now - run.startedAt > Node.reconnectTime }
        return !isStopping && hasOnlyTemporaryObstacles(run.target, in: region)
    }

    /// Whether the switchover waits for the target to replay its WAL while clients still write. It waits
    /// while the target is more than `maximum_lag_on_failover` behind, or is still reducing its lag.
    fileprivate func awaitsReplay(in run: Switchover.ActiveSwitchover) -> Bool {
        guard hasMuchToReplay(run.target) else { return false }
        return backlog(of: run.target) != nil || now - run.progressedAt < Node.reconnectTime
    }

    /// Returns the reason to abandon the switchover, or nil if it can continue. The switchover waits for a
    /// target that is reconnecting, as every standby does once after its clone, and clients keep writing
    /// meanwhile. The checkpoint phase has no timeout here, because a stalled checkpoint operation ends by
    /// itself.
    fileprivate func reasonToAbandonSwitchover(with run: Switchover.ActiveSwitchover) -> String? {
        // No target can catch up with a dead primary, and the failover waits until the switchover has ended.
        if !fence.isPostgresAlive { return "Postgres on \(me) has exited" }
        if run.hasUnsentCommits {
            return "\(run.target) has not confirmed the last commits, which would be lost. \(me) stays the "
                + "primary; repair its log first"
        }
        let timeout = max(Timings.switchoverTimeout, raft.timings.bootWait * 2)
        if run.phase == .preparing, now - run.progressedAt > timeout {
            return refusal(of: run.target, unlessVoter: false, in: document?.wantedRegion)
                ?? backlog(of: run.target) ?? "its preparation made no progress for \(timeout.wholeSeconds) s"
        }
        if awaitsTarget(of: run) { return nil }
        let isReconnecting = isRegionReconnecting || now - run.startedAt <= Node.reconnectTime
        if isReconnecting, isReachable(run.target), peers.report(of: run.target)?.report.unfit == nil {
            return nil
        }
        return refusal(of: run.target, unlessVoter: false, in: document?.wantedRegion)
    }

    /// Whether the cluster document holds a switchover request for this primary and this Raft term that has
    /// not been started yet.
    var isSwitchoverPending: Bool {
        guard isOpen, !switchover.isRunning, !switchover.hasTriedIntent, let intent = document?.switchover
        else {
            return false
        }
        return intent.term == raft.term && intent.from == me
    }

    mutating func abandonSwitchover(because reason: String) {
        record(.switchoverAbandoned, .warning, "the switchover was abandoned: \(reason)")
        switchover.abandon(at: now)
        if let job = jobs.cancelSwitchoverCheckpoint() { emit(.cancelOrder(job.id)) }
    }

    /// Notes the progress of a switchover or restart, before the rules are evaluated.
    mutating func watchPlannedStop() {
        watchSwitchover()
        watchSessionMove()
    }
}

extension Action {
    /// Makes the proxies hold new client connections for a switchover or a restart.
    static let closeClients = Action.update { $0.closeClients() }

    /// Proposes a switchover that this member has decided on by itself, without an operator's command.
    static func offerSwitchover(_ document: ClusterDocument, _ text: String) -> Action {
        .featureStep { $0.offerSwitchover(document, text) }
    }

    static func abandonSwitchover(_ reason: String) -> Action {
        .update { $0.abandonSwitchover(because: reason) }
    }
}
