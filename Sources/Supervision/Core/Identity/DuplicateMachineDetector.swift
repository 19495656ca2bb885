public import Consensus

/// What the network layer knows about where the sender of a message runs. The agent uses this information to
/// distinguish a member from a duplicate of its machine, such as a cloned VM (protocol: Duplicate machines).
public struct SenderConnectionInfo: Sendable {
    /// The address that the sender advertises as its own. Nil if the sender has not advertised an address.
    public var declared: PeerAddress?
    /// The remote host from which the sender connected to this node. Nil if this node opened the connection.
    public var host: String?
    /// The connections that this node has opened to agents with the sender's member name and state directory
    /// identifier. Each entry has the address that was dialled, and the nonce that identifies the agent
    /// process that answered.
    public var links: [(address: PeerAddress, agent: BootNonce)] = []

    public init(declared: PeerAddress? = nil, host: String? = nil) {
        self.declared = declared
        self.host = host
    }
}

/// A notice that tells an agent that its machine is a duplicate: another agent with the same member name and
/// state directory identifier answers at the member's recorded address. The notice is an optional field of a
/// `news` message.
public struct DuplicateMachineNotice: Hashable, Codable, Sendable {
    /// The nonce that identifies the agent process that was found to be the duplicate.
    public var nonce: BootNonce
    /// The member's recorded address, at which the original machine answers.
    public var original: PeerAddress
}

/// The state for detecting duplicates of members' machines, such as cloned VMs. It tracks which agent process
/// was last heard at each member's recorded address (the address in the cluster's shared state), and which
/// other agent processes use that member's name.
struct DuplicateMachineDetector: Sendable {
    /// An agent that may be a duplicate: it sent a message under a member's name while this node was
    /// connected to a different agent process at that member's recorded address.
    struct SuspectedDuplicate: Sendable {
        let sender: Sender
        let address: String
        let since: Instant
        var lastHeard: Instant
        /// Whether two agents are known to run under the member's name, for example because the agent at the
        /// recorded address sent a message well after the suspect's first message. Until then, the suspect
        /// may just be the restarted member, and the connection to its previous process may be stale.
        var isConfirmed: Bool
        var answeredAt: Instant?
    }

    private static let limit = 32
    /// The time within which the last messages of an agent that has exited are assumed to be read. Only a
    /// later message proves that the agent is still running.
    private static let overlap = Duration.seconds(1)
    private static let answerInterval = Duration.milliseconds(250)

    private(set) var suspects: [SuspectedDuplicate] = []
    /// For each member, the agent process that was last heard at the member's recorded address, and the time
    /// of its last message.
    private var residents: [MemberID: (agent: BootNonce, heardAt: Instant)] = [:]
    /// The address at which the original machine answered, if this machine is itself a duplicate. Nil
    /// otherwise.
    private(set) var original: PeerAddress?
    /// The time when the original of this duplicate machine was last known to answer. Nil if that has not
    /// happened since this agent started.
    private(set) var originalSeenAt: Instant?

    init(original: PeerAddress?) { self.original = original }

    func isConfirmed(_ sender: Sender) -> Bool { suspects.contains { $0.sender == sender && $0.isConfirmed } }

    /// Returns the time when an agent of `member` was last heard at the member's recorded address, or nil if
    /// no agent has been heard at that address.
    func lastHeardAtRecordedAddress(_ member: MemberID) -> Instant? { residents[member]?.heardAt }

    mutating func noteHeardAtRecordedAddress(_ sender: Sender, at now: Instant) {
        residents[sender.member] = (sender.nonce, now)
        forget(sender)
    }

    mutating func forget(_ sender: Sender) {
        if !suspects.isEmpty { suspects.removeAll { $0.sender == sender } }
    }

    /// Records a message from an agent that is suspected to be a duplicate. Confirms the suspicion if
    /// `resident` was heard more than `overlap` after the suspect's first message.
    ///
    /// - Parameter resident: the agent process to which this node is connected at the member's recorded
    ///   address.
    mutating func heard(_ sender: Sender, from address: String, beside resident: BootNonce, at now: Instant) {
        let index = place(of: sender, from: address, at: now)
        guard let known = residents[sender.member], known.agent == resident else { return }
        if known.heardAt > suspects[index].since + Self.overlap { suspects[index].isConfirmed = true }
    }

    /// Returns whether a reply to the suspected duplicate `sender` is due, and if so records the time of the
    /// reply. The replies are rate-limited, because two duplicates that reject each other's messages would
    /// otherwise reply to each other in an endless loop.
    mutating func takeTurnToAnswer(_ sender: Sender, at now: Instant) -> Bool {
        guard let index = suspects.firstIndex(where: { $0.sender == sender }),
            suspects[index].answeredAt.map({ now - $0 >= Self.answerInterval }) ?? true
        else { return false }
        suspects[index].answeredAt = now
        return true
    }

    /// Records that this node is connected to another agent with this node's own member name and state
    /// directory identifier. That proves that two such agents are running, so `sender` is a confirmed
    /// duplicate at once.
    mutating func metNamesake(_ sender: Sender, from address: String, at now: Instant) {
        let index = place(of: sender, from: address, at: now)
        suspects[index].isConfirmed = true
    }

    private mutating func place(of sender: Sender, from address: String, at now: Instant) -> Int {
        if let index = suspects.firstIndex(where: { $0.sender == sender }) {
            suspects[index].lastHeard = now
            return index
        }
        if suspects.count == Self.limit { suspects.removeFirst() }
        suspects.append(
            SuspectedDuplicate(
                sender: sender, address: address, since: now, lastHeard: now, isConfirmed: false))
        return suspects.count - 1
    }

    mutating func originalAnswered(at address: PeerAddress, _ now: Instant) {
        original = address
        originalSeenAt = now
    }
    mutating func forgetOriginal() {
        original = nil
        originalSeenAt = nil
    }
}

extension PeerAddress {
    /// Returns whether both addresses have the same host and port, regardless of which member each address
    /// belongs to.
    func isSamePlace(as other: PeerAddress) -> Bool { port == other.port && host == other.host }
}
