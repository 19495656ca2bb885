import Consensus

/// This node's progress in agreeing with the other founders on a new cluster (protocol: Bootstrap). The
/// founders are the nodes that bootstrap the cluster together. One founder proposes the cluster's initial
/// members and settings, and all other founders must agree.
struct BootstrapProgress: Sendable {
    /// How long a founder's announcement, or an answer from an existing cluster, is taken into account after
    /// it was received.
    static let messageLifetime = Duration.seconds(5)
    private static let founderLimit = 64

    /// The proposal for a new cluster to which this node has agreed, or nil if it has not agreed to any. The
    /// proposal is saved in the state file and is never replaced, so that the node can't help to create two
    /// clusters.
    private(set) var grant: BootstrapProposal?
    /// The time when this node last received a proposal from the founder that made it. Until then, this is
    /// the time when the agent started.
    private(set) var proposerHeardAt: Instant
    /// The founders that are known to have agreed to the same proposal as this node (`grant`).
    private var agreed: [MemberID] = []
    /// The latest announcement from each other founder and the time when it arrived, sorted by member name.
    private var hellos: [(hello: BootstrapGreeting, at: Instant)] = []

    init(grant: BootstrapProposal?, now: Instant) {
        self.grant = grant
        proposerHeardAt = now
    }

    /// Returns the other nodes that can bootstrap a cluster with this node. Each has no data, runs a recent
    /// enough agent, and expects `count` founders. Each also has `standby_source` set if `withSource` is
    /// true, and not set otherwise.
    func blankFounders(expecting count: Int, withSource: Bool) -> [Member] {
        hellos.map(\.hello).filter {
            $0.isBlank && $0.expected == count && $0.hasSource ?? false == withSource
        }.map(\.member)
    }

    /// Returns whether any other founder disagrees with this node about creating a standby cluster.
    /// `withSource` says whether this node has `standby_source` set.
    func isDivided(withSource: Bool) -> Bool { hellos.contains { $0.hello.hasSource ?? false != withSource } }

    func hasAgreed(_ member: MemberID) -> Bool { agreed.contains(member) }

    mutating func heard(_ hello: BootstrapGreeting, at now: Instant) {
        hellos.removeAll { $0.hello.member.id == hello.member.id }
        hellos.append((hello, now))
        hellos.sort { $0.hello.member.id < $1.hello.member.id }
        if hellos.count > Self.founderLimit { hellos.removeLast() }
    }

    mutating func forgetSilentFounders(at now: Instant) {
        hellos.removeAll { now - $0.at > Self.messageLifetime }
    }

    mutating func heardProposer(at now: Instant) { proposerHeardAt = now }

    mutating func agree(to proposal: BootstrapProposal) {
        invariant(grant == nil, "this node agreed to a second proposal for a new cluster")
        grant = proposal
    }

    mutating func agreed(_ member: MemberID) { agreed.append(member) }

    func checkInvariants() {
        invariant(
            grant != nil || agreed.isEmpty,
            "other nodes agreed to a bootstrap proposal that this node does not have")
    }
}
