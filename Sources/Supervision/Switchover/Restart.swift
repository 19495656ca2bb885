import Consensus

/// The rules of the agent's decision table that carry out a requested restart of Postgres: first a
/// checkpoint, then the stop.
extension Rule {
    static let restartCheckpoint = Rule(
        name: "restart-checkpoint", why: "A checkpoint before a restart keeps the shutdown short.",
        applies: { node in
            node.requests.restart?.phase == .checkpointing && node.jobs.checkpoint == nil
                && node.refusalToRestart == nil
        },
        action: { _ in .order(.checkpoint()) })

    static let restartPostgres = Rule(
        name: "restart-postgres", why: "An operator or a readiness check asked for a restart of Postgres.",
        applies: {
            $0.requests.restart?.phase == .readyToStop && $0.refusalToRestart == nil && $0.isReadyForStop
        },
        action: { node in
            .order(
                .stop(
                    bound: node.settings.stopTimeout, draining: node.restOfDrain ?? .zero,
                    leavingBehind: node.standbysLeftBehind,
                    isPatient: node.writesAsPrimary))
        })
}

/// Handles an operator's request to restart Postgres while the agent keeps running. A primary keeps its role
/// and its lease during the restart, so there is no failover.
extension Node {
    mutating func handleRestart(_ asker: PendingRequests.RestartRequest.Requester) {
        if let why = requests.restart == nil ? refusalToRestart : "another restart is already in progress" {
            return reply(
                .init(verdict: .refused, reason: "\(me)'s Postgres was not restarted: \(why)"), to: asker)
        }
        requests.restartAsked(
            by: asker, phase: isOpen || postgres.isStreaming ? .checkpointing : .readyToStop, at: now)
        record(.restart, .notice, "Postgres on \(me) is being restarted at an operator's request")
    }

    /// The reason why the local Postgres must not be restarted now; nil if a restart is allowed.
    var refusalToRestart: String? {
        if view.isWitness { return "a \(settings.member.kindName) runs no Postgres" }
        if isStopping { return "the node is being stopped" }
        if switchover.isRunning || isSwitchoverPending { return "a switchover is under way" }
        if view.upgrade?.phase.isUndecided == true || view.isHeldForUpgrade {
            return "an upgrade is under way"
        }
        if !fence.isPostgresAlive { return "it is not running" }
        if postgres.isReplayPaused { return PostgresReport.replayPaused }
        if isHeldFrozen { return "a failover is under way" }
        if store.data.state != .valid { return "it \(store.data.state.condition)" }
        if isLeader, !view.followsSource {
            return isOpen || isClosedForRestart ? nil : "it does not accept writes as primary yet"
        }
        return postgres.state == .standby ? nil : "it is \(postgres.state.rawValue)"
    }

    /// Answers the pending restart request once Postgres is working in its role again. The answer is
    /// `tryAgain` if the restart has made no progress for too long, or if the node is shutting down.
    mutating func concludeRestart() {
        guard let restart = requests.restart else { return }
        if restart.phase == .stopOrdered, jobs.foreground == nil, fence.isPostgresAlive,
            isOpen || (postgres.isStreaming || isWorkingOffDelay) && !isLeader || servesStandbyCluster
        {
            requests.restartAnswered()
            if let settingsRefusal = postgres.settingsRefusal {
                return reply(.refused("\(me): \(settingsRefusal)"), to: restart.asker)
            }
            let lines = ["Postgres on \(me) was restarted"]
            return reply(CommandAnswer(verdict: .accepted, lines: lines, target: me), to: restart.asker)
        }
        if isProgressing, !isStopping { return requests.restartProgressed(at: now) }
        let timeout = settings.stopTimeout + PendingRequests.RestartRequest.timeout
        guard isStopping || now - restart.progressedAt > timeout else { return }
        requests.restartAnswered()
        let why = decision.reason ?? decision.rule
        reply(
            .tryAgain("\(me)'s Postgres is not back up after the restart: \(why)"), to: restart.asker)
    }

    private mutating func reply(_ verdict: CommandAnswer, to asker: PendingRequests.RestartRequest.Requester)
    {
        switch asker {
        case .request(let request): answer(request, verdict)
        case .forwarded(let id, let channel): send(.commandAnswer(id: id, verdict), to: .channel(channel))
        case .agent: if let why = verdict.reason { record(.failed, .warning, why) }
        }
    }
}
