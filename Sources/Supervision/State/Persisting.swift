import Consensus

extension Rule {
    static let recordOnItsWay = Rule(
        name: "record-on-its-way",
        why: "The agent writes its next step to the state file before it takes that step.",
        applies: { !$0.store.ledger.isDataDurable && !($0.isStopping && $0.store.isUnwritable) },
        action: { .wait($0.unwrittenReason ?? "the agent is writing its state file") })
}

extension Node {
    /// The current state that must survive a crash.
    var durable: DurableState {
        var state = DurableState(instance: instance, member: me)
        state.hard = raft.hard
        state.data = store.data
        state.grant = bootstrap.grant
        // A rolled-back member must be detected again at its next start, however much it writes until then.
        state.sequence = rollback.isRolledBack ? store.ledger.began : store.ledger.sequence
        state.witnesses = rollback.seen
        (state.origin, state.binding) = (store.origin, storedBinding)
        state.duplicateOf = duplicates.original
        return state
    }

    mutating func persist(raft token: UInt64? = nil) {
        let issued = store.issue(raft: token)
        emit(.persist(durable, issued))
    }

    mutating func settle(_ token: NodeToken) {
        let (free, covered) = store.persisted(token)
        for effect in free { emit(effect) }
        if let covered { drive(.persisted(covered)) }
    }

    /// Sends at once when all writes so far are on disk, and otherwise as soon as they are.
    mutating func sendWhenDurable(_ effect: NodeEffect) {
        if store.ledger.isClean { emit(effect) } else { store.hold(effect) }
    }

    mutating func write(_ record: DataRecord) {
        if let token = store.replace(record) { emit(.persist(durable, token)) }
    }
}
