import Consensus

/// What a rule asks for. Large payloads are boxed (`indirect`), as nearly every step asks for nothing.
enum Action: Hashable, Sendable {
    /// Do nothing for now. The text says what the node waits for; nil when it waits for nothing.
    case wait(String?)
    case order(PostgresOrder)
    case cancelOrder(String)
    case kill(String)
    case arm
    case disarm
    /// Stand for a later term at once, for the sake of a suspended Postgres.
    case campaign
    indirect case write(DataRecord)
    /// Record that the data is to be cloned again or rewound, and report the reason.
    indirect case giveUp(DataRecord, String)
    case propose(ClusterDocument, String)
    /// Continue as the primary in a new term.
    case resume(ClusterDocument)
    /// Reserve a timeline, and record the intent to promote in the same write.
    case reserve(ClusterDocument)
    /// Begin to remove a member that was silent too long.
    case removeDead(MemberID, ClusterDocument)
    /// Release the term. The local Postgres is proven to be dead, doomed or in recovery.
    case release(to: MemberID?, String)
    /// Fetch from a frozen member the WAL that this leader lacks.
    case pull(MemberID, Position)
    case beginSwitchover(MemberID)
    /// Propose a switchover that this member wants without an operator's command.
    indirect case offerSwitchover(ClusterDocument, String)
    /// Restart a standby, or leave the primary role, to end a fault of readiness.
    case restartToRepair
    case switchOverToRepair(MemberID)
    /// Step down without releasing the term, so that the lease runs out.
    case abdicate(String)
    case closeClients
    indirect case orderProxies(MoveOrder)
    case markSwitchoverStopped
    case abandonSwitchover(String)
    case exit
    /// Discard this instance's state and start again as a new instance.
    case startOver

    /// What `status` and `explain` say that the node waits for.
    var reason: String? {
        if case .wait(let text) = self { return text }
        if case .kill(let text) = self { return text }
        return nil
    }
}

extension Node {
    /// Carries an action out.
    ///
    /// - Returns: whether the rules are asked again. They are not when the node must wait for an event.
    mutating func perform(_ action: Action) -> Bool {
        switch action {
        case .wait: return false
        case .order(let order): start(order)
        case .write(let record): write(record)
        case .giveUp(let record, let reason): giveUpData(record, because: reason)
        case .propose(let document, let text): return propose(document, text)
        case .removeDead(let member, let document): return beginRemoval(ofDead: member, document)
        case .reserve(let document): return reserveTimeline(by: document)
        case .resume(let document): return resumeAsPrimary(by: document)
        case .release(let target, let text): release(to: target, text)
        case .pull(let member, let position): return beginPull(from: member, position)
        case .beginSwitchover(let target): switchover.begin(to: target, at: now)
        case .offerSwitchover(let document, let text): return offerSwitchover(document, text)
        case .restartToRepair: restartToRepair()
        case .switchOverToRepair(let successor): return switchOverToRepair(to: successor)
        case .campaign: campaignToWake()
        case .closeClients: closeClients()
        case .orderProxies(let order): orderProxies(order)
        case .markSwitchoverStopped: switchover.postgresStopped()
        case .abandonSwitchover(let reason): abandonSwitchover(because: reason)
        case .abdicate(let text): abdicate(text)
        case .cancelOrder(let reason): return awaiting { $0.cancelOrder(because: reason) }
        case .kill(let reason): return awaiting { $0.kill(because: reason) }
        case .arm: return awaiting { $0.arm() }
        case .disarm: return awaiting { $0.disarm() }
        case .exit: return awaiting { $0.end(with: .exit) }
        case .startOver: return awaiting { $0.startOver() }
        }
        return true
    }

    /// Makes a request whose result arrives only with a later event.
    private mutating func awaiting(_ request: (inout Node) -> Void) -> Bool {
        request(&self)
        return false
    }

    private mutating func startOver() {
        // A half-cloned or half-rewound directory stays marked as unusable. Any other must be validated
        // again.
        let isTorn = store.data.state == .cloning || store.data.state == .rewinding
        let origin = Belonging(cluster: clusterID ?? "", peers: peers.links)
        end(with: .startOver(keeping: isTorn ? .cloning : .none, from: origin))
    }

    private mutating func abdicate(_ text: String) {
        record(.abdicated, .alarm, text)
        drive(.stepDown)
    }

    mutating func propose(_ document: ClusterDocument, _ text: String) -> Bool {
        guard raft.canPropose else { return false }
        if !text.isEmpty { record(.document, .info, text) }
        drive(.propose(document))
        return true
    }

    private mutating func release(to target: MemberID?, _ text: String) {
        invariant(
            armedEpoch == nil,
            "the leader of term \(raft.term) stepped down while "
                + "matriarch-guard still allowed writes for term \(armedEpoch ?? 0)")
        invariant(
            !isAlive || isDoomed || postgres.state != .primary,
            "the leader of term \(raft.term) stepped down while Postgres could still write")
        if let target { failover.transferred(to: target, at: now) }
        if let target, isDispensable(for: target) { failover.releasedAsDispensable(raft.term, at: now) }
        record(.released, .notice, text)
        if isDoomed, let killed = fence.killingSince {
            switchover.stopBegan(at: killed - switchoverStopTimeout)
        }
        switchover.releasing(raft.term, walEnd: postgres.report?.settled, at: now)
        drive(.release(to: target))
        switchover.released()
    }
}
