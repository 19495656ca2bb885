import Consensus

/// This node's attempts to be admitted to a cluster, or to have its record there corrected.
struct Joining: Sendable {
    private static let hintLimit = 16

    /// Addresses of leaders that other nodes have named.
    private(set) var hintedPeers: [PeerAddress]
    /// Why this node is not admitted, and which member said so.
    private(set) var refusal: (reason: String, by: MemberID)?
    /// When a member of a cluster last answered a join request.
    private(set) var answeredAt: Instant?
    /// When the first of those answers came.
    private(set) var waitingSince: Instant?
    private var askedAt: Instant?

    init(hintedPeers: [PeerAddress]) { self.hintedPeers = hintedPeers }

    /// Returns whether `interval` has passed since the last request, and if so notes a new one.
    mutating func takeTurnToAsk(every interval: Duration, at now: Instant) -> Bool {
        if let askedAt, now - askedAt < interval { return false }
        askedAt = now
        return true
    }

    mutating func answered(_ answer: JoinAnswer, by member: MemberID, at now: Instant) {
        (answeredAt, waitingSince) = (now, waitingSince ?? now)
        // Only the member that refused can lift the refusal, because a non-leader never refuses.
        if answer.refusal != nil || refusal?.by == member { refusal = answer.refusal.map { ($0, member) } }
    }

    /// - Returns: whether the address is new.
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
