public import Consensus

/// Where a member without a leader is. It rides on a `news` message, where release 0.4 ignores it.
public struct AddressClaim: Hashable, Codable, Sendable {
    public var member: Member
    /// The agents that the sender has bound itself to, one for each voter in the order of their names.
    public var agents: [BootNonce]?
}

/// What this member knows of voters that are no longer at their addresses on record.
struct Relocation: Sendable {
    /// The one agent of each voter with which this member takes part in elections.
    struct Binding: Hashable, Codable, Sendable {
        let members: [Member]
        let agents: [BootNonce]
        /// The voters' addresses on record. The binding ends when those change.
        let recorded: [PeerAddress]

        func includes(_ sender: Sender) -> Bool {
            zip(members, agents).contains { $0.id == sender.member && $1 == sender.nonce }
        }
    }

    private(set) var claims: [MemberID: (claim: AddressClaim, agent: BootNonce, at: Instant)] = [:]
    /// The agent that was last heard under each name, and since when no other was.
    private(set) var voices: [MemberID: (agent: BootNonce, since: Instant)] = [:]
    private(set) var binding: Binding?

    init(binding: Binding? = nil) { self.binding = binding }

    mutating func heard(_ sender: Sender, claiming claim: AddressClaim?, at now: Instant) {
        if let claim { claims[sender.member] = (claim, sender.nonce, now) }
        if voices[sender.member]?.agent != sender.nonce { voices[sender.member] = (sender.nonce, now) }
    }

    /// - Returns: whether the binding is another than before.
    mutating func bind(_ new: Binding) -> Bool {
        defer { binding = new }
        return binding != new
    }

    /// Whether all other voters have bound themselves to the same agents.
    func isAgreed(by me: MemberID) -> Bool {
        guard let binding else { return false }
        return zip(binding.members, binding.agents).allSatisfy { member, agent in
            member.id == me
                || claims[member.id].map { $0.agent == agent && $0.claim.agents == binding.agents } == true
        }
    }
}

extension Member {
    var peerAddress: PeerAddress { PeerAddress(member: id, host: address, port: peerPort) }
}
