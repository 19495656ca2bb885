public import Consensus

/// One node of the cluster, as the cluster document (the replicated cluster state) records it.
public struct Member: Hashable, Codable, Sendable {
    /// Whether a member runs Postgres.
    public enum Kind: String, Hashable, Codable, Sendable {
        case data = "data"
        /// The member holds no data. It votes in elections, unless it is a proxy member (`isProxy`).
        case witness = "witness"
    }

    /// An operator's preference for whether the member should be a voter (protocol: Joining and voters).
    public enum VotingPreference: String, Hashable, Codable, Sendable {
        /// The cluster decides by itself whether the member is a voter.
        case automatic = "automatic"
        /// The member is chosen before other members when the cluster has room for another voter.
        case preferred = "preferred"
        case never = "never"
    }

    public var id: MemberID
    public var instance: StateDirectoryID
    /// Counts the machines that have held this member's data. It rises when a node joins again after losing
    /// its state directory, and when the member moves to another address.
    public var incarnation: Int
    /// The host name or IP address at which other members and clients reach the member.
    public var address: String
    public var postgresPort: Int
    public var peerPort: Int
    public var region: String
    public var kind: Kind
    public var tags: [String]
    /// The time at which the member joined, in seconds since 1970. It is used only for display.
    public var joined: Int64
    public var ballot = VotingPreference.automatic
    /// Whether an operator has requested the member's removal. The member first gives up its vote, and is
    /// then deleted from the cluster document.
    public var isLeaving = false
    /// How many times operators have requested that this member replace its data with a new clone.
    public var copiesAsked = 0
    /// The fingerprint of the key in the member's certificate, or nil if the member has no certificate.
    public var keyFingerprint: String?
    /// The member's failure domain within its region, such as a rack. It is nil if none is set.
    public var zone: String?

    public init(
        id: MemberID, instance: StateDirectoryID, incarnation: Int = 1, address: String,
        postgresPort: Int = 5433,
        peerPort: Int = 5501, region: String, kind: Kind = .data, tags: [String] = [], joined: Int64 = 0
    ) {
        self.id = id
        self.instance = instance
        self.incarnation = incarnation
        self.address = address
        self.postgresPort = postgresPort
        self.peerPort = peerPort
        self.region = region
        self.kind = kind
        self.tags = tags
        self.joined = joined
    }

    /// The tag that marks a proxy member, which runs only a proxy. Such a member is stored as a non-voting
    /// witness with this tag. Operators cannot set this tag.
    private static let proxyTag = "proxy-only"

    /// Whether the member runs only a proxy. A proxy member has neither data nor a vote, and no cluster
    /// operation waits for it.
    public var isProxy: Bool { kind == .witness && tags.contains(Member.proxyTag) }
    /// The member's kind as the setting `node_kind` spells it: `data`, `witness` or `proxy`.
    public var kindName: String { isProxy ? "proxy" : kind.rawValue }

    public mutating func becomeProxy() {
        kind = .witness
        ballot = .never
        tags = tags + [Member.proxyTag]
    }

    /// Whether the member may never become the primary. This is true for witnesses, and for members tagged
    /// `nofailover` or `priority=0`.
    public var neverLeads: Bool { kind == .witness || tags.contains("nofailover") || priority == 0 }

    /// Whether the member replays WAL with a delay. The tag `delay=` alone does not prove this, because a
    /// record that release 0.3 stored has it as a mere label. An agent that delays also adds `nosync`.
    var isDelayed: Bool { tags.contains("nosync") && tags.contains { $0.hasPrefix("delay=") } }

    public var isOfferedForClones: Bool { kind == .data && tags.contains("clonefrom") && !isDelayed }

    /// The name of the member given in this member's tag `replicatefrom=NODE`. It is nil without that tag.
    var replicatesFrom: String? {
        tags.first { $0.hasPrefix("replicatefrom=") }.map { String($0.dropFirst(14)) }
    }

    /// The member's failover priority, which is 1 unless the member is tagged `priority=N`. Among members
    /// with the same WAL, the member with the highest priority becomes the primary.
    public var priority: Int {
        tags.lazy.filter { $0.hasPrefix("priority=") }.compactMap { Int($0.dropFirst(9)) }.first ?? 1
    }

    /// Whether `other`, which is another record of the same node, has the same address, ports, region, zone,
    /// tags and key fingerprint as this record.
    public func isDescribed(by other: Member) -> Bool {
        address == other.address && postgresPort == other.postgresPort && peerPort == other.peerPort
            && region == other.region && tags == other.tags && keyFingerprint == other.keyFingerprint
            && zone == other.zone
    }

    /// The name of this member's copy of the data on its present machine.
    /// `ClusterDocument.synchronousName(of:)` begins with it.
    public var copyName: String {
        "\(Member.synchronousPrefix)\(Member.shortName(of: id)):\(incarnation)"
    }
    /// The prefix of every `copyName`. No other `application_name` of a member has this prefix.
    public static let synchronousPrefix = "matriarch:"
    /// The `application_name` of every connection that reads WAL for the member and may not use
    /// its synchronous name, such as the walreceiver of a clone that is still catching up.
    public var joiningApplicationName: String { "matriarch-join:\(Member.shortName(of: id))" }
    /// The name of the physical replication slot that the other members keep for this member.
    public var slotName: String { Member.slotName(for: id) }

    /// Returns the name of the physical replication slot for the member `id`. Postgres allows only lower-case
    /// letters, digits and underscores in a slot name, and at most 63 of them. The name ends in a hash, so
    /// that members whose names differ only in replaced characters get different slots.
    public static func slotName(for id: MemberID) -> String {
        slotName(for: id, prefix: "matriarch_", distinctBy: id)
    }

    static func slotName(for id: MemberID, prefix: String, distinctBy other: MemberID) -> String {
        let safe = id.name.lowercased().map { $0.isASCII && ($0.isLetter || $0.isNumber) ? $0 : "_" }
        return prefix + String(safe.prefix(40)) + "_" + hash(of: other)
    }

    /// The maximum length, in bytes, of the member's name within an `application_name`. Postgres truncates an
    /// `application_name` at 63 bytes, which could give two members the same name. This length leaves eleven
    /// digits for the incarnation and the timeline.
    static let longestShownName = 40

    private static func shortName(of id: MemberID) -> String {
        guard id.name.utf8.count > longestShownName else { return id.name }
        let safe = id.name.map { $0.isASCII ? $0 : "_" }
        return String(safe.prefix(longestShownName - 9)) + "~" + hash(of: id)
    }

    /// Returns the FNV-1a hash of the member's name in hexadecimal. The hash distinguishes names that are
    /// equal after they were shortened.
    private static func hash(of id: MemberID) -> String {
        var hash: UInt32 = 2_166_136_261
        for byte in id.name.utf8 { hash = (hash ^ UInt32(byte)) &* 16_777_619 }
        return String(hash, radix: 16)
    }
}
