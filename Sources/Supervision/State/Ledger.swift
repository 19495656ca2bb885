/// An effect that is released only after the state behind it is on disk (protocol: What is on disk).
struct Sealed: Sendable {
    private let effect: NodeEffect
    let token: NodeToken

    init(_ effect: NodeEffect, until token: NodeToken) {
        self.effect = effect
        self.token = token
    }

    /// The effect, if the receipt shows that its state is on disk.
    func opened(by receipt: Receipt) -> NodeEffect? { receipt.upTo >= token ? effect : nil }
}

/// Proof that all writes up to a token are durable. Only a `Ledger` makes one.
struct Receipt: Sendable {
    let upTo: NodeToken

    fileprivate init(upTo: NodeToken) { self.upTo = upTo }
}

/// The pending writes of the state file, and the effects that wait for them.
struct Ledger: Sendable {
    /// The sequence of the state that was found at the start, and of the newest that was ordered written.
    private(set) var began: UInt64 = 0
    private(set) var sequence: UInt64 = 0
    private(set) var issued: NodeToken = 0
    private(set) var persisted: NodeToken = 0
    private var raftTokens: [(node: NodeToken, raft: UInt64)] = []
    private var held: [Sealed] = []
    /// The limit of each of the two queues while the disk stalls. A dropped message is sent again
    /// (protocol: Messages), and the newest Raft token covers the earlier ones.
    static let waitingLimit = 256
    private(set) var dataToken: NodeToken = 0

    var isClean: Bool { persisted >= issued }
    /// Whether the newest data record is on disk: nothing destructive may start before.
    var isDataDurable: Bool { persisted >= dataToken }

    /// The sequence of the newest state that is on disk.
    var reached: UInt64 { began + persisted }

    init(began: UInt64 = 0) {
        self.began = began
        sequence = began
    }

    mutating func issue(raft token: UInt64?, data: Bool) -> NodeToken {
        issued += 1
        sequence += 1
        if let token {
            if raftTokens.count == Ledger.waitingLimit { raftTokens.removeLast() }
            raftTokens.append((issued, token))
        }
        if data { dataToken = issued }
        return issued
    }

    mutating func hold(_ effect: NodeEffect) {
        if held.count == Ledger.waitingLimit { held.removeFirst() }
        held.append(Sealed(effect, until: issued))
    }

    /// Records a finished write. Returns the effects that it releases, and the newest Raft token that it
    /// covers.
    mutating func settle(_ token: NodeToken) -> (free: [NodeEffect], raft: UInt64?) {
        persisted = max(persisted, token)
        let receipt = Receipt(upTo: persisted)
        let free = held.compactMap { $0.opened(by: receipt) }
        held.removeAll { $0.token <= receipt.upTo }
        let covered = raftTokens.last { $0.node <= persisted }?.raft
        raftTokens.removeAll { $0.node <= persisted }
        return (free, covered)
    }
}
