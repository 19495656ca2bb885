import Consensus

/// The state of this node's requests to join a cluster. A member sends the same requests to have its record
/// in the cluster document (the shared state that Raft replicates) corrected, for example after its address
/// changed.
struct JoinProgress: Sendable {
    private static let hintLimit = 16

    /// The leader addresses that other nodes gave in their answers to this node's join requests, oldest
    /// first.
    private(set) var hintedPeers: [PeerAddress]
    /// The reason why this node's join request was refused, and the member that refused the request. Nil if
    /// no refusal is in effect.
    private(set) var refusal: (reason: String, by: MemberID)?
    /// The time when a member of a cluster last answered a join request of this node. Nil before the first
    /// answer.
    private(set) var answeredAt: Instant?
    /// The time when a member first answered the join requests that this node is still repeating. Nil before
    /// that answer, and once the node is admitted.
    private(set) var waitingSince: Instant?
    private var askedAt: Instant?

    init(hintedPeers: [PeerAddress]) { self.hintedPeers = hintedPeers }

    /// Returns whether `interval` has passed since the last request, so that the next request is due. If it
    /// is due, records `now` as the time of the last request.
    mutating func takeTurnToAsk(every interval: Duration, at now: Instant) -> Bool {
        if let askedAt, now - askedAt < interval { return false }
        askedAt = now
        return true
    }

    mutating func answered(_ answer: JoinAnswer, by member: MemberID, at now: Instant) {
        (answeredAt, waitingSince) = (now, waitingSince ?? now)
        // Only the leader refuses a node, and the answers of other members never contain a refusal. An answer
        // without a refusal therefore clears the stored refusal only if it comes from the member that
        // refused.
        if answer.refusal != nil || refusal?.by == member { refusal = answer.refusal.map { ($0, member) } }
    }

    /// Remembers a leader address from an answer to a join request. Beyond `hintLimit` addresses, the oldest
    /// address is dropped.
    ///
    /// - Returns: whether the address was not in `hintedPeers` yet.
    mutating func hinted(_ address: PeerAddress) -> Bool {
        guard !hintedPeers.contains(address) else { return false }
        hintedPeers.append(address)
        if hintedPeers.count > Self.hintLimit { hintedPeers.removeFirst() }
        return true
    }

    mutating func admitted() { (refusal, waitingSince) = (nil, nil) }

    func checkInvariants() {
        invariant(
            refusal == nil || answeredAt != nil,
            "a refusal to join is recorded, although no member has answered")
    }
}
