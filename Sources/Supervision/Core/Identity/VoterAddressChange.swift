public import Consensus

/// A member's announcement of its current address. Members exchange these claims when they have no leader and
/// some addresses have changed. The claim is an optional field of a `news` message, so agents of Matriarch
/// 0.4 ignore it.
public struct AddressClaim: Hashable, Codable, Sendable {
    public var member: Member
    /// The agent processes with which the sender has decided to hold an election (see
    /// `VoterAddressChange.ElectionParticipants`), one for each voter in the order of the voters' names. Nil
    /// if the sender has not decided yet.
    public var agents: [BootNonce]?
}

/// The state that this member keeps in order to elect a leader after voters have changed their addresses, so
/// that the addresses in the cluster's shared state are outdated.
struct VoterAddressChange: Sendable {
    /// The choice of exactly one agent process for each voter. This member exchanges votes only with the
    /// chosen processes, so that cloned machines and their originals can't elect two leaders.
    struct ElectionParticipants: Hashable, Codable, Sendable {
        let members: [Member]
        let agents: [BootNonce]
        /// The voters' addresses in the cluster's shared state when the binding was made. The binding is
        /// discarded when the addresses in the shared state change.
        let recorded: [PeerAddress]

        func includes(_ sender: Sender) -> Bool {
            zip(members, agents).contains { $0.id == sender.member && $1 == sender.nonce }
        }
    }

    private(set) var claims: [MemberID: (claim: AddressClaim, agent: BootNonce, at: Instant)] = [:]
    /// For each member name, the agent process that last sent a message under that name, and the time since
    /// which no other process has used the name.
    private(set) var voices: [MemberID: (agent: BootNonce, since: Instant)] = [:]
    private(set) var binding: ElectionParticipants?

    init(binding: ElectionParticipants? = nil) { self.binding = binding }

    mutating func heard(_ sender: Sender, claiming claim: AddressClaim?, at now: Instant) {
        if let claim { claims[sender.member] = (claim, sender.nonce, now) }
        if voices[sender.member]?.agent != sender.nonce { voices[sender.member] = (sender.nonce, now) }
    }

    /// Replaces the current binding with `new`.
    ///
    /// - Returns: whether the binding has changed.
    mutating func bind(_ new: ElectionParticipants) -> Bool {
        defer { binding = new }
        return binding != new
    }

    /// Returns whether every voter other than `me` has announced a binding with the same agent processes as
    /// this member's binding. Returns false if this member has no binding.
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
