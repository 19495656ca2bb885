import Consensus

/// What a rule has decided that the node should do next. `Node.perform` carries the action out.
///
/// Cases with large payloads are `indirect` to keep the enum small, because nearly every evaluation of the
/// rules returns `.wait`.
enum Action: Sendable {
    /// Does nothing for now. The text describes what the node is waiting for, and is nil if the node is idle.
    case wait(String?)
    /// Starts an operation on the local Postgres.
    case order(PostgresOperation)
    case cancelOrder(String)
    case kill(String)
    /// Tells the guard (`matriarch-guard`, the fencing process) that Postgres may run as the primary until
    /// the deadline of the current lease.
    case arm
    /// Tells the guard that Postgres may no longer run as the primary.
    case disarm
    /// Starts an election for a new term immediately. A primary that was suspended when its lease expired can
    /// continue only after its member has won a new term.
    case campaign
    /// Saves a new record of the data directory's state in the agent's state file.
    indirect case write(LocalDataRecord)
    /// Proposes a new version of the cluster document to Raft. The text is logged as an event unless it is
    /// empty.
    case propose(ClusterDocument, String)
    /// Proposes the given cluster document, which keeps this member as the primary in a new Raft term.
    case resume(ClusterDocument)
    /// Proposes the given cluster document, which reserves a timeline number for this member's promotion. The
    /// same write of the state file records that the member intends to promote.
    case reserve(ClusterDocument)
    /// Gives up the Raft leadership so that a successor need not wait for the lease to expire. The local
    /// Postgres must be unable to write: it is dead or in recovery, or all its processes have SIGKILL
    /// pending.
    case release(to: MemberID?, String)
    /// Fetches the WAL that this leader lacks from the given standby, up to the given position. That standby
    /// has stopped receiving WAL for the failover.
    case pull(MemberID, WALPosition)
    /// Steps down as Raft leader without an early release of the lease. The other members must wait for the
    /// lease to expire before they elect a new leader.
    case abdicate(String)
    case exit
    /// Discards the agent's state and starts again as a new instance, which must rejoin the cluster.
    case startOver
    /// Runs code that belongs to a feature. The closure returns whether the rules are evaluated again in this
    /// step. A feature declares its actions in an extension of `Action`, beside its rules.
    case featureStep(@Sendable (inout Node) -> Bool)

    /// Returns a feature's action that always succeeds, so that the rules are evaluated again afterwards.
    static func update(_ change: @escaping @Sendable (inout Node) -> Void) -> Action {
        .featureStep { node in
            change(&node)
            return true
        }
    }

    /// The text that `matriarch status` and `matriarch explain` show for this action: what the node is
    /// waiting for, or why Postgres is being killed. It is nil for all other actions.
    var reason: String? {
        if case .wait(let text) = self { return text }
        if case .kill(let text) = self { return text }
        return nil
    }
}

extension Node {
    /// Carries out the action that a rule has chosen.
    ///
    /// - Returns: true if the rules should be evaluated again in this step, and false if the node must wait
    ///   for the next event.
    mutating func perform(_ action: Action) -> Bool {
        switch action {
        case .wait: return false
        case .order(let order): start(order)
        case .write(let record): write(record)
        case .propose(let document, let text): return propose(document, text)
        case .reserve(let document): return reserveTimeline(by: document)
        case .resume(let document): return resumeAsPrimary(by: document)
        case .release(let target, let text): release(to: target, text)
        case .pull(let member, let position): return beginPull(from: member, position)
        case .campaign: campaignToWake()
        case .abdicate(let text): abdicate(text)
        case .featureStep(let step): return step(&self)
        case .cancelOrder(let reason): return awaiting { $0.cancelOrder(because: reason) }
        case .kill(let reason): return awaiting { $0.kill(because: reason) }
        case .arm: return awaiting { $0.arm() }
        case .disarm: return awaiting { $0.disarm() }
        case .exit: return awaiting { $0.end(with: .exit) }
        case .startOver: return awaiting { $0.startOver() }
        }
        return true
    }

    /// Runs `request`, whose result arrives only with a later event. Always returns false, so that `perform`
    /// ends the evaluation of the rules for this step.
    private mutating func awaiting(_ request: (inout Node) -> Void) -> Bool {
        request(&self)
        return false
    }

    private mutating func startOver() {
        // A data directory whose clone or rewind was interrupted stays marked as unusable. Any other data
        // directory must be validated again.
        let isTorn = store.data.state == .cloning || store.data.state == .rewinding
        let origin = FormerMembership(cluster: clusterID ?? "", peers: peers.links)
        end(with: .startOver(keeping: isTorn ? .cloning : .none, from: origin))
    }

    private mutating func abdicate(_ text: String) {
        record(.abdicated, .alarm, text)
        stepRaft(.stepDown)
    }

    mutating func propose(_ document: ClusterDocument, _ text: String) -> Bool {
        guard raft.canPropose else { return false }
        if !text.isEmpty { record(.document, .info, text) }
        stepRaft(.propose(document))
        return true
    }

    private mutating func release(to target: MemberID?, _ text: String) {
        invariant(
            fence.armedEpoch == nil,
            "the leader of term \(raft.term) stepped down while "
                + "matriarch-guard still allowed writes for term \(fence.armedEpoch ?? 0)")
        invariant(
            !fence.isPostgresAlive || fence.isKillPending || postgres.state != .primary,
            "the leader of term \(raft.term) stepped down while Postgres could still write")
        if let target { failover.transferred(to: target, at: now) }
        if let target, isDispensable(for: target) { failover.releasedAsDispensable(raft.term, at: now) }
        record(.released, .notice, text)
        if fence.isKillPending, let killed = fence.killingSince {
            switchover.stopBegan(at: killed - switchoverStopTimeout)
        }
        switchover.releasing(raft.term, walEnd: postgres.report?.finalWALPosition, at: now)
        stepRaft(.release(to: target))
        switchover.released()
    }
}
