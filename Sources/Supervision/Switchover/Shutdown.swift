import Consensus

/// The rules of the agent's decision table for a planned shutdown of this node. The node switches over if it
/// is the primary, stops Postgres, resigns as Raft leader, and then exits.
extension Rule {
    static let stoppedWithoutGuard = Rule(
        name: "stopped-without-guard",
        why: "Postgres is down, so the agent may exit even though matriarch-guard does not answer.",
        applies: { $0.isStopping && $0.isGuardGone && $0.isPostgresGone }, action: { $0.finalShutdownAction })

    static let stopAfterHandover = Rule(
        name: "stop-after-handover", why: "A planned stop of the primary begins with a switchover.",
        applies: { node in
            node.isStopping && !node.view.isReleased && node.isOpen && !node.switchover.isRunning
                && !node.isSwitchoverPending
                && node.stopCandidate != nil
        },
        action: { node in
            guard let target = node.stopCandidate, var document = node.document else { return .wait(nil) }
            guard node.raft.canPropose else {
                return .wait("a change of the cluster's configuration is being committed")
            }
            if document.switchover != nil {
                document.switchover = nil
                return .propose(document, "an unfinished switchover was cancelled")
            }
            document.switchover = SwitchoverIntent(
                target: target, from: node.me, term: node.raft.term, reason: "stop")
            return .propose(document, "\(node.me) is being stopped: switching over to \(target)")
        })

    static let stopPostgres = Rule(
        name: "stop-postgres", why: "The node was told to stop.",
        applies: { node in
            node.isStopping && node.fence.isPostgresAlive && !node.switchover.isRunning
                && !node.isSwitchoverPending
                && !node.delaysStopForLentVote && !node.awaitsStopCandidate
        },
        action: { .order(.stop(bound: $0.settings.stopTimeout, isPatient: $0.writesAsPrimary)) })

    static let stopRelease = Rule(
        name: "stop-release",
        why: "A leader that is shutting down resigns, so that the other members need not wait for its "
            + "lease to expire.",
        applies: {
            $0.isStopping && !$0.fence.isPostgresAlive && $0.isLeader && $0.fence.armedEpoch == nil
                && !$0.switchover.isRunning
                && !$0.view.isReleased
        },
        action: { .release(to: $0.restartCandidate, "\($0.me) is being stopped") })

    static let stopped = Rule(
        name: "stopped", why: "The agent is shutting down. Postgres has stopped, so the agent exits next.",
        applies: {
            $0.isStopping && !$0.fence.isPostgresAlive && $0.fence.armedEpoch == nil
                && !$0.switchover.isRunning
        },
        action: { $0.finalShutdownAction })
}

extension Node {
    var isStopping: Bool { requests.stoppingSince != nil || view.isReleased }

    /// Whether this member is a primary whose unlogged tables do not survive a stop of its agent. Even
    /// without a switchover, a primary that has standbys starts again as a standby, which empties them.
    public var losesUnloggedRowsAtStop: Bool { isOpen && document?.hasData(besides: me) == true }

    mutating func beginShutdown() -> CommandAnswer {
        let isRepeated = isStopping
        requests.shutdownAsked(at: now)
        let waits = stopCandidate == nil && awaitsStopCandidate
        let why = waits ? ", and waits because \(noCandidateReason())" : ""
        if !isRepeated { record(.stopping, .notice, "\(me) was told to stop\(why)") }
        announceStop()
        return CommandAnswer(verdict: .accepted)
    }

    /// Whether a probe has found Postgres stopped since contact with the guard (the parent process of
    /// Postgres) was lost. The agent kills any leftover Postgres processes.
    ///
    /// This evidence is enough to let the agent exit, but not to give up the primary's lease early. A lease
    /// that this node holds is left to expire.
    fileprivate var isPostgresGone: Bool {
        guard let report = postgres.report, report.takenAt >= fence.lostAt ?? startedAt else {
            return false
        }
        return report.state == .stopped || report.state == .absent
    }

    /// The next action of a planned shutdown after Postgres has stopped: cancel any running operation, wait
    /// until the agent's state is saved, and then exit.
    var finalShutdownAction: Action {
        if let work = jobs.foreground {
            return work.isCancelled
                ? .wait("the agent is \(work.order.kind.activity)")
                : .cancelOrder("the node is being stopped")
        }
        // The agent exits even if it cannot write its state to disk. That is safe because state is never
        // sent to another member before it is on disk.
        return store.ledger.isClean || store.isUnwritable
            ? .exit : .wait("the agent is saving its state in state_directory before it exits")
    }

    /// Announces that this agent is stopping on purpose. The announcement goes to all members and not only to
    /// the leader, because the leader may change before this agent exits.
    private mutating func announceStop() {
        alarms.stopping()
        guard isInCluster else { return }
        var envelope = PeerMessage(cluster: clusterID, body: .news)
        envelope.report = ownReport()
        emit(.send(envelope, to: .everyone))
    }
}
