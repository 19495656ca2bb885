public import Consensus

/// What the links say about the place of a message's sender (protocol: Duplicate machines).
public struct LinkOrigin: Sendable {
    /// The address that the sender calls its own; nil when it has named none.
    public var declared: PeerAddress?
    /// The host that its connection comes from; nil on a link that this node opened.
    public var host: String?
    /// The links that this node has opened to agents with the sender's name and instance.
    public var links: [(address: PeerAddress, agent: BootNonce)] = []

    public init(declared: PeerAddress? = nil, host: String? = nil) {
        (self.declared, self.host) = (declared, host)
    }
}

/// Tells an agent that another one with its name and instance answers at the address on record. It rides on
/// a `news` message, where release 0.5 ignores it.
public struct DuplicateVerdict: Hashable, Codable, Sendable {
    /// The agent that is meant.
    public var nonce: BootNonce
    public var original: PeerAddress
}

/// Which agent was last heard at each member's address on record, and which others use a member's name.
struct DuplicateWatch: Sendable {
    /// An agent that was heard while another one with its name held the link to the address on record.
    struct Suspect: Sendable {
        let sender: Sender
        let address: String
        let since: Instant
        var lastHeard: Instant
        /// The other agent has spoken since, so it was not this one's predecessor behind a stale link.
        var isConfirmed: Bool
        var answeredAt: Instant?
    }

    private static let limit = 32
    /// Messages that an ended agent sent last have been read by then.
    private static let overlap = Duration.seconds(1)
    private static let answerInterval = Duration.milliseconds(250)

    private(set) var suspects: [Suspect] = []
    private var residents: [MemberID: (agent: BootNonce, heardAt: Instant)] = [:]
    /// Set when this machine is itself a duplicate: the address at which its original has answered.
    private(set) var original: PeerAddress?
    /// When that original was last known to answer.
    private(set) var originalSeenAt: Instant?

    init(original: PeerAddress?) { self.original = original }

    func isConfirmed(_ sender: Sender) -> Bool { suspects.contains { $0.sender == sender && $0.isConfirmed } }

    /// When an agent of this member was last heard at the address on record.
    func lastAtHome(_ member: MemberID) -> Instant? { residents[member]?.heardAt }

    mutating func heardAtHome(_ sender: Sender, at now: Instant) {
        residents[sender.member] = (sender.nonce, now)
        forget(sender)
    }

    mutating func forget(_ sender: Sender) {
        if !suspects.isEmpty { suspects.removeAll { $0.sender == sender } }
    }

    /// - Parameter resident: the other agent, which holds the link to the address on record.
    mutating func heard(_ sender: Sender, from address: String, beside resident: BootNonce, at now: Instant) {
        let index = place(of: sender, from: address, at: now)
        guard let known = residents[sender.member], known.agent == resident else { return }
        if known.heardAt > suspects[index].since + Self.overlap { suspects[index].isConfirmed = true }
    }

    /// Two copies turn each other away. Without a pause between answers they would do so without end.
    mutating func takeTurnToAnswer(_ sender: Sender, at now: Instant) -> Bool {
        guard let index = suspects.firstIndex(where: { $0.sender == sender }),
            suspects[index].answeredAt.map({ now - $0 >= Self.answerInterval }) ?? true
        else { return false }
        suspects[index].answeredAt = now
        return true
    }

    /// An agent with this node's own name and instance has connected, so two of them run.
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
            Suspect(sender: sender, address: address, since: now, lastHeard: now, isConfirmed: false))
        return suspects.count - 1
    }

    mutating func originalAnswered(at address: PeerAddress, _ now: Instant) {
        (original, originalSeenAt) = (address, now)
    }
    mutating func forgetOriginal() { (original, originalSeenAt) = (nil, nil) }
}

extension PeerAddress {
    /// Whether both name one host and port, whoever is expected there.
    func isSamePlace(as other: PeerAddress) -> Bool { port == other.port && host == other.host }
}
