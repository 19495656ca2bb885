/// An effect, such as sending a message, that is held back until a given write of the agent's state file is
/// on disk. This keeps a member from announcing a vote or an entry that a crash could make it forget
/// (docs/internals/protocol.md, "What is on disk").
struct DeferredEffect: Sendable {
    private let effect: NodeEffect
    let token: NodeToken

    init(_ effect: NodeEffect, until token: NodeToken) {
        self.effect = effect
        self.token = token
    }

    /// Returns the effect if `receipt` shows that the awaited write is on disk, and nil otherwise.
    func opened(by receipt: DurabilityReceipt) -> NodeEffect? { receipt.upTo >= token ? effect : nil }
}

/// Proof that all writes of the state file up to and including the token `upTo` are on disk. Only
/// `PendingStateWrites` can create a receipt.
struct DurabilityReceipt: Sendable {
    let upTo: NodeToken

    fileprivate init(upTo: NodeToken) { self.upTo = upTo }
}

/// Tracks the pending writes of the agent's state file, and the effects that wait for those writes. Each
/// write is identified by a token, which counts from 1 in each run of the agent.
struct PendingStateWrites: Sendable {
    /// The sequence number of the state file when the agent started. The sequence number increases with every
    /// write, and continues across restarts.
    private(set) var began: UInt64 = 0
    /// The sequence number of the most recently requested write.
    private(set) var sequence: UInt64 = 0
    /// The token of the most recently requested write.
    private(set) var issued: NodeToken = 0
    /// The token of the newest write that is on disk.
    private(set) var persisted: NodeToken = 0
    private var raftTokens: [(node: NodeToken, raft: UInt64)] = []
    private var held: [DeferredEffect] = []
    /// The maximum length of `held` and of `raftTokens`, which grow while the disk is stalled. Dropping
    /// entries is safe: a dropped message is sent again later (docs/internals/protocol.md, "Messages"), and
    /// confirming the newest Raft token also confirms all earlier ones.
    static let waitingLimit = 256
    private(set) var dataToken: NodeToken = 0

    var isClean: Bool { persisted >= issued }
    /// Whether the latest `DataRecord`, which describes the state of the data directory, is on disk. No
    /// destructive operation may start earlier, or after a crash the agent could take half-changed data for
    /// valid.
    var isDataDurable: Bool { persisted >= dataToken }

    /// The sequence number of the newest state that is on disk.
    var reached: UInt64 { began + persisted }

    init(began: UInt64 = 0) {
        self.began = began
        sequence = began
    }

    mutating func issue(raft token: UInt64?, data: Bool) -> NodeToken {
        issued += 1
        sequence += 1
        if let token {
            if raftTokens.count == PendingStateWrites.waitingLimit { raftTokens.removeLast() }
            raftTokens.append((issued, token))
        }
        if data { dataToken = issued }
        return issued
    }

    mutating func hold(_ effect: NodeEffect) {
        if held.count == PendingStateWrites.waitingLimit { held.removeFirst() }
        held.append(DeferredEffect(effect, until: issued))
    }

    /// Records that the write with this token is on disk. Returns the held effects that may now be carried
    /// out, and the newest Raft token that the write confirms (nil if it confirms none).
    mutating func settle(_ token: NodeToken) -> (free: [NodeEffect], raft: UInt64?) {
        persisted = max(persisted, token)
        let receipt = DurabilityReceipt(upTo: persisted)
        let free = held.compactMap { $0.opened(by: receipt) }
        held.removeAll { $0.token <= receipt.upTo }
        let covered = raftTokens.last { $0.node <= persisted }?.raft
        raftTokens.removeAll { $0.node <= persisted }
        return (free, covered)
    }
}
