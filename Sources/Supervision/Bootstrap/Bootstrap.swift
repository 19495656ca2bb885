import Consensus

/// How far this node has got with the others that bootstrap a new cluster (protocol: Bootstrap).
struct Bootstrap: Sendable {
    /// How long a bootstrap message stays valid.
    static let messageLifetime = Duration.seconds(5)
    private static let founderLimit = 64

    /// The one proposal that this node has agreed to. It is in the state file, and is never replaced.
    private(set) var grant: BootstrapProposal?
    /// When the proposer of `grant` last asked for it.
    private(set) var proposerHeardAt: Instant
    /// The founders that are known to have agreed to `grant`.
    private var agreed: [MemberID] = []
    /// Sorted by member.
    private var hellos: [(hello: FounderHello, at: Instant)] = []

    init(grant: BootstrapProposal?, now: Instant) {
        self.grant = grant
        proposerHeardAt = now
    }

    /// The other nodes without data that expect the same number of founders, and the same kind of cluster.
    func blankFounders(expecting count: Int, withSource: Bool) -> [Member] {
        hellos.map(\.hello).filter {
            $0.isBlank && $0.knowsSecurity == true && $0.expected == count
                && $0.hasSource ?? false == withSource
        }.map(\.member)
    }

    func isDivided(withSource: Bool) -> Bool { hellos.contains { $0.hello.hasSource ?? false != withSource } }

    func hasAgreed(_ member: MemberID) -> Bool { agreed.contains(member) }

    mutating func heard(_ hello: FounderHello, at now: Instant) {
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
