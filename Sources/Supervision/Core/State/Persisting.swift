import Consensus

// This file writes the agent's state file, and delays the actions and messages that depend on a write until
// that write is on disk.

extension Rule {
    static let recordOnItsWay = Rule(
        name: "record-on-its-way",
        why: "The agent writes its next step to the state file before it takes that step.",
        applies: { !$0.store.ledger.isDataDurable && !($0.isStopping && $0.store.isUnwritable) },
        action: { .wait($0.store.stateWriteFailureReason ?? "the agent is writing its state file") })
}

extension Node {
    /// The current contents for the state file: everything that must survive a crash.
    var durable: DurableState {
        var state = DurableState(instance: instance, member: me)
        state.hard = raft.hard
        state.data = store.data
        state.grant = bootstrap.grant
        // A member that was restored to an older state, such as a snapshot, keeps storing the sequence
        // number that it started with. Otherwise its writes would raise the number, and after a restart its
        // peers would no longer detect the restore.
        state.sequence = rollback.isRolledBack ? store.ledger.began : store.ledger.sequence
        state.witnesses = rollback.seen
        state.origin = store.origin
        state.binding = storedBinding
        state.duplicateOf = duplicates.original
        return state
    }

    mutating func persist(raft token: UInt64? = nil) {
        let issued = store.issue(raft: token)
        emit(.persist(durable, issued))
    }

    mutating func handleStateWritten(_ token: NodeToken) {
        let (free, covered) = store.persisted(token)
        for effect in free { emit(effect) }
        if let covered { stepRaft(.persisted(covered)) }
    }

    /// Sends a message as soon as all writes of the state file requested so far are on disk, which may be
    /// immediately.
    mutating func sendWhenDurable(_ effect: NodeEffect) {
        if store.ledger.isClean { emit(effect) } else { store.hold(effect) }
    }

    mutating func write(_ record: LocalDataRecord) {
        if let token = store.replace(record) { emit(.persist(durable, token)) }
    }
}
