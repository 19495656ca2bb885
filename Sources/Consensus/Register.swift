/// The properties that Raft needs from the document that it replicates.
///
/// The members replicate one complete document instead of a log, and each new entry replaces the previous
/// one. The place where a member stores these entries is called the *register* (protocol: The register).
public protocol RegisterDocument: Hashable, Codable, Sendable {
    /// The members that vote. A change of the voters takes effect as soon as a member *accepts* the document,
    /// even before the document is committed.
    var voters: Voters { get }
    /// All members that receive the document (voters, non-voters and witnesses), sorted by name.
    var recipients: [MemberID] { get }
    /// How long a leader may keep acting without a new acknowledgement from a majority.
    var lease: Duration { get }
    /// The member that is the primary or was the primary most recently, or nil if there is none.
    var primaryMember: MemberID? { get }
    /// Returns the instance (the ID of the state directory) that the document records for `member`, or nil if
    /// the document does not list the member. Votes from any other instance do not count.
    func instance(of member: MemberID) -> StateDirectoryID?
}

/// The position of an entry in the register's history. Versions are ordered by term first, and then by index.
public struct Version: Hashable, Comparable, Codable, Sendable, CustomStringConvertible {
    public var term: Term
    public var index: UInt64

    public init(term: Term, index: UInt64) {
        self.term = term
        self.index = index
    }

    public static let none = Version(term: 0, index: 0)
    public var description: String { "\(term).\(index)" }

    public static func < (left: Version, right: Version) -> Bool {
        (left.term, left.index) < (right.term, right.index)
    }
}

/// One version of the replicated document, together with its version number.
public struct Entry<Document: RegisterDocument>: Hashable, Codable, Sendable {
    public var version: Version
    public var document: Document

    public init(version: Version, document: Document) {
        self.version = version
        self.document = document
    }
}

/// The single vote that a member may give in a term. It names the candidate and one run of the candidate's
/// agent, so that a restarted or duplicated candidate cannot receive the same vote again.
public struct CastVote: Hashable, Codable, Sendable {
    public var candidate: MemberID
    public var nonce: BootNonce
}

/// The Raft state that a member keeps on disk, because it must survive a crash (protocol: What is on disk).
public struct HardState<Document: RegisterDocument>: Hashable, Codable, Sendable {
    public var term: Term = 0
    public var votedFor: CastVote?
    public var accepted: Entry<Document>?
    public var committed: Entry<Document>?

    public init() {}

    public var acceptedVersion: Version { accepted?.version ?? .none }
    public var committedVersion: Version { committed?.version ?? .none }
}

/// A member's commitment not to help any member other than `leader` become the leader before `until`
/// (protocol: Promises). The leader's lease depends on these promises.
///
/// A promise is stored in tmpfs together with the boot ID, so it survives a restart of the agent but not a
/// reboot of the machine.
public struct Promise: Hashable, Codable, Sendable {
    public var leader: MemberID
    public var instance: StateDirectoryID
    public var term: Term
    public var until: Instant
}
