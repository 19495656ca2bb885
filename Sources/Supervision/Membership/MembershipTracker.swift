import Consensus

/// The leader's in-memory record of which nodes are asking to join, and which members are unreachable. This
/// information is not part of the cluster document (the shared state that Raft replicates).
struct MembershipTracker: Sendable {
    private static let limit = 16

    /// The accepted join requests that are not yet committed to the cluster document, oldest first.
    private(set) var pendingJoins: [JoinRequest] = []
    private var refusedJoins: [(sender: Sender, reason: String)] = []
    /// For each member, the time from which this leader has been expecting its messages. That is the time of
    /// this leader's first commit that lists the member with its current state directory (`instance`).
    private var listening: [(member: MemberID, instance: StateDirectoryID, since: Instant)] = []
    /// The members that had been unreachable for longer than the setting `dead_member_removal` at the
    /// leader's last check.
    private var dead: [MemberID] = []

    func listensSince(_ member: MemberID) -> Instant? { listening.first { $0.member == member }?.since }

    mutating func accepted(_ request: JoinRequest, given document: ClusterDocument) {
        refusedJoins.removeAll { $0.sender.member == request.member.id }
        pendingJoins.removeAll { $0.member.id == request.member.id }
        if !document.reflects(request) { pendingJoins.append(request) }
        if pendingJoins.count > Self.limit { pendingJoins.removeFirst() }
    }

    /// Records that the sender's join request was refused.
    ///
    /// - Returns: whether the sender has not been refused for this reason before. A refused node keeps
    ///   asking, and the caller uses the result to report each refusal only once.
    mutating func refused(_ sender: Sender, because reason: String) -> Bool {
        if refusedJoins.contains(where: { $0.sender == sender && $0.reason == reason }) { return false }
        refusedJoins.removeAll { $0.sender == sender }
        refusedJoins.append((sender, reason))
        if refusedJoins.count > Self.limit { refusedJoins.removeFirst() }
        return true
    }

    mutating func committed(_ document: ClusterDocument, at now: Instant) {
        pendingJoins.removeAll(where: document.reflects)
        listening.removeAll { document.instance(of: $0.member) != $0.instance }
        for member in document.members where listensSince(member.id) == nil {
            listening.append((member.id, member.instance, now))
        }
    }

    /// Stores `members` as the current list of dead members.
    ///
    /// - Returns: the members that were not in the previous list.
    mutating func foundDead(_ members: [MemberID]) -> [MemberID] {
        defer { dead = members }
        return members.filter { !dead.contains($0) }
    }

    func checkInvariants() {
        invariant(max(pendingJoins.count, refusedJoins.count) <= Self.limit, "join requests pile up")
    }
}

extension ClusterDocument {
    /// Returns whether the document already lists the requesting node, with the same state directory
    /// identifier (`instance`) and the details that the request gives.
    fileprivate func reflects(_ request: JoinRequest) -> Bool {
        guard let known = member(request.member.id) else { return false }
        return known.instance == request.member.instance && known.isDescribed(by: request.member)
    }
}
