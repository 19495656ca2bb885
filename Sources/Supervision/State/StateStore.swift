import Consensus

/// The member's record of its data, and which writes of the state file have reached the disk.
struct StateStore: Sendable {
    private(set) var data: DataRecord
    private(set) var ledger: Ledger
    /// The cluster that this node belonged to before it started over.
    let origin: Belonging?
    /// Why the state file cannot be written, and since when; nil while it can.
    private(set) var writeFailure: (error: String, since: Instant)?

    init(_ durable: DurableState) {
        data = durable.data
        ledger = Ledger(began: durable.sequence)
        origin = durable.origin
    }

    var isUnwritable: Bool { writeFailure != nil }

    /// - Returns: the token of the write that must follow; nil when the record is the same.
    mutating func replace(_ record: DataRecord) -> NodeToken? {
        guard record != data else { return nil }
        data = record
        return ledger.issue(raft: nil, data: true)
    }

    /// Begins a write for something other than the data record.
    mutating func issue(raft token: UInt64?) -> NodeToken { ledger.issue(raft: token, data: false) }

    /// Keeps the effect until all writes so far are on disk.
    mutating func hold(_ effect: NodeEffect) { ledger.hold(effect) }

    mutating func persisted(_ token: NodeToken) -> (free: [NodeEffect], raft: UInt64?) {
        ledger.settle(token)
    }

    /// - Parameter error: nil when the disk has taken the write after all.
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
