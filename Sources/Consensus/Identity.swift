/// The unique and stable name of a cluster member, which is its `node_name` setting.
public struct MemberID: Hashable, Comparable, Codable, Sendable, CustomStringConvertible,
    ExpressibleByStringLiteral
{
    public let name: String

    public init(_ name: String) { self.name = name }
    public init(stringLiteral value: String) { name = value }

    public init(from decoder: any Decoder) throws {
        name = try decoder.singleValueContainer().decode(String.self)
    }

    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(name)
    }

    public var description: String { name }
    public static func < (left: MemberID, right: MemberID) -> Bool { left.name < right.name }
}

/// The persistent ID of one state directory, which is chosen at random when the directory is created.
///
/// The ID distinguishes two machines that use the same member name. A machine that has lost its state
/// directory also gets a new ID.
public typealias StateDirectoryID = String

/// A random number that is chosen at each start of an agent. It lets a voter distinguish a restarted or
/// cloned candidate from the candidate that received its vote.
public typealias BootNonce = UInt64

/// A Raft term, which is the number of an election. Each term has at most one leader.
public typealias Term = UInt64

/// The identity of a message's sender. It comes from the authenticated connection, not from the content of
/// the message.
public struct Sender: Hashable, Sendable {
    public var member: MemberID
    public var instance: StateDirectoryID
    public var nonce: BootNonce

    public init(member: MemberID, instance: StateDirectoryID, nonce: BootNonce) {
        self.member = member
        self.instance = instance
        self.nonce = nonce
    }
}
