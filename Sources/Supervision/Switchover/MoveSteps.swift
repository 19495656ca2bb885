import Consensus

/// The rules that move client sessions off the primary before a switchover or a restart.
/// `ClientSessionHandover` holds the state of such a *move* (docs/internals/sessions.md: A move).
extension Rule {
    static let tendClients = Rule(
        name: "tend-clients",
        why: "Before a planned stop, the primary terminates idle client sessions and gives active "
            + "sessions time to finish.",
        applies: { node in
            guard let step = node.dueMove?.clientStep(at: node.now) else { return false }
            return step.kind.lane == .foreground || node.jobs.checkpoint == nil
        },
        action: { node in
            node.sessionMove?.clientStep(at: node.now).map { .order(.clients($0)) } ?? .wait(nil)
        })

    static let orderProxies = Rule(
        name: "order-proxies",
        why: "The proxies pause the client sessions and save their state, so that the sessions "
            + "can survive a switchover or restart.",
        applies: { $0.dueMoveOrder != nil },
        action: { node in
            guard let order = node.dueMoveOrder else { return .wait(nil) }
            return .update { $0.orderProxies(order) }
        })

    static let restartClose = Rule(
        name: "restart-close",
        why: "Before Postgres restarts, the proxy pauses client sessions between transactions, so "
            + "that they can survive the restart.",
        applies: { $0.dueMove?.isRestart == true && $0.sessionMove?.phase == .ready },
        action: { _ in .closeClients })

    static let awaitSessions = Rule(
        name: "await-sessions",
        why: "Postgres is not stopped until the proxies are ready to keep the client sessions open.",
        applies: { node in node.dueMove.map { $0.phase != .ready && $0.phase != .done } ?? false },
        action: { node in
            node.sessionMove?.isClosed == true
                ? .wait("waiting for the open transactions of client sessions to finish")
                : node.waitWhileClientsWrite("idle sessions are being moved off the primary")
        })
}

extension ClientDrainStep {
    var kind: PostgresOperationKind { if case .drain = self { .drain } else { .prepareClients } }
}

extension Node {
    /// The session move whose next step may run now, or nil if there is none. The move waits while a
    /// switchover is running its checkpoints.
    fileprivate var dueMove: ClientSessionHandover? {
        switchover.run?.phase == .checkpointing ? nil : sessionMove
    }

    fileprivate var dueMoveOrder: SessionMoveCommand? {
        guard let move = dueMove, let document, let epoch = view.lineage?.epoch else { return nil }
        let reachable = document.members.map(\.id).filter { $0 == me || isReachable($0) }
        return move.order(moveOrders + 1, epoch: epoch, reachable: reachable, at: now)
    }

    var isClosedForRestart: Bool { sessionMove?.isRestart == true && sessionMove?.isClosed == true }
    var isReadyForStop: Bool { sessionMove.map { $0.phase == .done } ?? true }

    /// How long the stop of Postgres itself waits for open transactions. Nil unless the proxies have begun to
    /// pause the sessions that they keep open across the stop.
    var restOfDrain: Duration? { sessionMove.flatMap { $0.isClosed ? $0.restOfDrain(at: now) : nil } }

    mutating func concludeCheckpoint(_ job: PostgresJob, forSuccessor: Bool, _ outcome: PostgresOutcome) {
        leadership?.primary.checkpointEnded(succeeded: outcome.result == .done)
        requests.checkpointEnded(begun: job.since)
        leadership?.demotion.ended(.checkpoint, idleSessions: outcome.idleSessions, at: now)
        if forSuccessor, !job.isCancelled {
            switchover.checkpointEnded(
                shortest: outcome.checkpointTime, position: outcome.report.position?.lsn, at: now)
        }
        beginSessionMove(idleSessions: outcome.idleSessions)
    }

    /// Starts moving the client sessions, if the checkpoints that just finished were those before a
    /// switchover or a restart of this primary.
    private mutating func beginSessionMove(idleSessions: Int) {
        let isRestart = !switchover.isRunning
        guard sessionMove == nil, isOpen, settings.drainTimeout > .zero,
            isRestart ? requests.restart?.phase == .readyToStop : switchover.run?.phase == .preparing
        else { return }
        let keeps = document?.keepsSessions == true
        sessionMove = ClientSessionHandover(
            isRestart: isRestart, keepsSessions: keeps, idleSessions: idleSessions)
    }

    mutating func orderProxies(_ order: SessionMoveCommand) {
        moveOrders = order.number
        sessionMove?.gave(order, at: now)
        emit(.orderProxies(order))
    }

    /// Applies `change` to the current session move, if there is one. During the move's preparation this
    /// counts as progress of the switchover. If the preparation has just finished and took longer than
    /// `staleTime`, the switchover repeats its checkpoints.
    mutating func changeSessionMove(_ change: (inout ClientSessionHandover) -> Void) {
        guard var move = sessionMove else { return }
        let wasPreparing = move.isPreparing
        change(&move)
        sessionMove = move
        guard wasPreparing, let begun = move.begunAt else { return }
        switchover.preparingSessions(at: now)
        if !move.isPreparing, now - begun > Node.staleTime { switchover.repeatCheckpoint() }
    }

    /// How long the preparation of the sessions may take before the checkpoints are repeated. After a longer
    /// time, the shutdown checkpoint would again have many pages to write.
    private static let staleTime = Duration.seconds(1)

    mutating func watchSessionMove() {
        guard let move = sessionMove else { return }
        let isRestarting =
            requests.restart.map { $0.phase != .stopOrdered || jobs.foreground != nil } == true
            && refusalToRestart == nil
        guard isCurrentPrimary, fence.isPostgresAlive, move.isRestart ? isRestarting : switchover.isRunning
        else {
            sessionMove = nil
            if let job = jobs.cancelClientStep() { emit(.cancelOrder(job.id)) }
            return
        }
        changeSessionMove { [now] in $0.expire(at: now) }
    }
}
