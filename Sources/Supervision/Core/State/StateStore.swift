import Consensus

/// Holds the member's record of the state of its data directory, and tracks which writes of the agent's state
/// file have reached the disk.
struct StateStore: Sendable {
    private(set) var data: LocalDataRecord
    private(set) var ledger: PendingStateWrites
    /// The cluster that this node belonged to before it discarded its state and started as a new instance;
    /// nil if the node has never done so.
    let origin: FormerMembership?
    /// The error that prevents writing the state file, and the time of the first failure; nil while writes
    /// succeed.
    private(set) var writeFailure: (error: String, since: Instant)?

    init(_ durable: DurableState) {
        data = durable.data
        ledger = PendingStateWrites(began: durable.sequence)
        origin = durable.origin
    }

    var isUnwritable: Bool { writeFailure != nil }

    /// Replaces the record of the data directory's state. Returns the token for the write of the state file
    /// that the caller must now request, or nil if the record is unchanged.
    mutating func replace(_ record: LocalDataRecord) -> NodeToken? {
        guard record != data else { return nil }
        data = record
        return ledger.issue(raft: nil, data: true)
    }

    /// Returns the token for a new write of the state file that does not change `data`.
    mutating func issue(raft token: UInt64?) -> NodeToken { ledger.issue(raft: token, data: false) }

    /// Holds the effect back until all writes of the state file requested so far are on disk.
    mutating func hold(_ effect: NodeEffect) { ledger.hold(effect) }

    mutating func persisted(_ token: NodeToken) -> (free: [NodeEffect], raft: UInt64?) {
        ledger.settle(token)
    }

    /// Records that a write of the state file failed, or clears the failure.
    ///
    /// - Parameter error: the reason for the failure, or nil if the write has now succeeded.
    mutating func writeFailed(_ error: String?, at now: Instant) {
        writeFailure = error.map { ($0, writeFailure?.since ?? now) }
    }

    func checkInvariants(term: Term) {
        invariant(
            data.frozenTerm <= term,
            "replication was stopped for election term \(data.frozenTerm), but the "
                + "current term is only \(term)")
        invariant(
            ledger.dataToken <= ledger.issued,
            "the agent is waiting for a write to its state file that was never "
                + "started")
    }
}
