public import Consensus

/// One machine of the cluster, as the document knows it.
public struct Member: Hashable, Codable, Sendable {
    public enum Kind: String, Hashable, Codable, Sendable {
        case data = "data"
        /// Holds no data, and votes unless it `isProxy`.
        case witness = "witness"
    }

    /// Whether an operator wants the member to vote (protocol: Joining and voters).
    public enum Ballot: String, Hashable, Codable, Sendable {
        /// The voter policy decides.
        case automatic = "automatic"
        /// Chosen before others when the number of voters allows one more.
        case preferred = "preferred"
        case never = "never"
    }

    public var id: MemberID
    public var instance: Instance
    /// Counts admissions under this name: a machine that lost its state comes back with the next one.
    public var incarnation: Int
    /// The host name or IP at which peers and clients reach the member.
    public var address: String
    public var postgresPort: Int
    public var peerPort: Int
    public var region: String
    public var kind: Kind
    public var tags: [String]
    /// When the member joined, in seconds since 1970; for display only.
    public var joined: Int64
    public var ballot = Ballot.automatic
    /// An operator removed the member. It gives up its vote and then leaves the document.
    public var isLeaving = false
    /// How many clones of this member's data operators have requested.
    public var copiesAsked = 0
    /// The fingerprint of the key in the member's certificate; nil without one. A leader of an older version
    /// drops the field, and the member reports it again to the next leader.
    public var keyFingerprint: String?
    /// The failure domain within the region. An older leader drops this field too.
    public var zone: String?

    public init(
        id: MemberID, instance: Instance, incarnation: Int = 1, address: String, postgresPort: Int = 5433,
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

    /// A proxy member is stored as a witness without a vote that has this tag, so release 0.3 can read it. No
    /// operator can set the tag.
    private static let proxyTag = "proxy-only"

    /// It has neither data nor a vote, and nothing waits for it.
    public var isProxy: Bool { kind == .witness && tags.contains(Member.proxyTag) }
    /// The value of `node_kind`.
    public var kindName: String { isProxy ? "proxy" : kind.rawValue }

    public mutating func becomeProxy() { (kind, ballot, tags) = (.witness, .never, tags + [Member.proxyTag]) }

    /// True for witnesses, and for members tagged `nofailover` or `priority=0`.
    public var neverLeads: Bool { kind == .witness || tags.contains("nofailover") || priority == 0 }

    /// On an agent of release 0.3 `delay` is a mere label, which brings no `nosync` along.
    var isDelayed: Bool { tags.contains("nosync") && tags.contains { $0.hasPrefix("delay=") } }

    public var isOfferedForClones: Bool { kind == .data && tags.contains("clonefrom") && !isDelayed }

    /// The name in the tag `replicatefrom=NODE`.
    var replicatesFrom: String? {
        tags.first { $0.hasPrefix("replicatefrom=") }.map { String($0.dropFirst(14)) }
    }

    /// Among members with the same WAL, the highest priority leads; 1 unless tagged `priority=N`.
    public var priority: Int {
        tags.lazy.filter { $0.hasPrefix("priority=") }.compactMap { Int($0.dropFirst(9)) }.first ?? 1
    }

    /// Whether `other`, a record of the same instance, has the same address, ports, place, tags and key.
    public func isDescribed(by other: Member) -> Bool {
        address == other.address && postgresPort == other.postgresPort && peerPort == other.peerPort
            && region == other.region && tags == other.tags && keyFingerprint == other.keyFingerprint
            && zone == other.zone
    }

    /// The `application_name` of a *valid* standby's walreceiver. Nothing else ever uses this name.
    public var synchronousName: String {
        "\(Member.synchronousPrefix)\(Member.shortName(of: id)):\(incarnation)"
    }
    /// Only synchronous names have this prefix.
    public static let synchronousPrefix = "matriarch:"
    /// The name for everything else that reads WAL on the member's behalf.
    public var joiningName: String { "matriarch-join:\(Member.shortName(of: id))" }
    /// The physical slot that the other members keep for this one.
    public var slotName: String { Member.slotName(for: id) }

    /// Slot names allow lower-case letters, digits and underscores only, at most 63; a hash keeps names apart
    /// that differ only in what had to be replaced.
    public static func slotName(for id: MemberID) -> String {
        slotName(for: id, prefix: "matriarch_", distinctBy: id)
    }

    static func slotName(for id: MemberID, prefix: String, distinctBy other: MemberID) -> String {
        let safe = id.name.lowercased().map { $0.isASCII && ($0.isLetter || $0.isNumber) ? $0 : "_" }
        return prefix + String(safe.prefix(40)) + "_" + hash(of: other)
    }

    /// Postgres truncates an application_name at 63 bytes. Truncation could give two members, or two
    /// incarnations of one member, the same name.
    static let longestShownName = 40

    private static func shortName(of id: MemberID) -> String {
        guard id.name.utf8.count > longestShownName else { return id.name }
        let safe = id.name.map { $0.isASCII ? $0 : "_" }
        return String(safe.prefix(longestShownName - 9)) + "~" + hash(of: id)
    }

    /// FNV-1a: tells names apart whose beginnings are the same.
    private static func hash(of id: MemberID) -> String {
        var hash: UInt32 = 2_166_136_261
        for byte in id.name.utf8 { hash = (hash ^ UInt32(byte)) &* 16_777_619 }
        return String(hash, radix: 16)
    }
}
