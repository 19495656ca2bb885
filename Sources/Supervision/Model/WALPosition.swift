public import Consensus

/// A byte position in the write-ahead log.
public struct LSN: Hashable, Comparable, Codable, Sendable, CustomStringConvertible {
    public var bytes: UInt64

    public init(_ bytes: UInt64) { self.bytes = bytes }

    /// Parses an LSN in the form that Postgres prints, such as `0/5000148`. Returns nil for any other text.
    public init?(_ text: String) {
        let halves = text.split(separator: "/", omittingEmptySubsequences: false)
        guard halves.count == 2, let high = UInt32(halves[0], radix: 16),
            let low = UInt32(halves[1], radix: 16)
        else { return nil }
        bytes = UInt64(high) << 32 | UInt64(low)
    }

    public static let zero = LSN(0)
    public static func < (left: LSN, right: LSN) -> Bool { left.bytes < right.bytes }

    /// Returns how many bytes this LSN is behind `other`, or zero if this LSN is not behind.
    public func behind(_ other: LSN) -> UInt64 { other.bytes > bytes ? other.bytes - bytes : 0 }

    public var description: String {
        String(bytes >> 32, radix: 16, uppercase: true) + "/"
            + String(bytes & 0xFFFF_FFFF, radix: 16, uppercase: true)
    }

    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        let text = try container.decode(String.self)
        guard let value = LSN(text) else {
            throw DecodingError.dataCorruptedError(
                in: container, debugDescription: "\(text) is not a WAL position such as 0/5000148")
        }
        self = value
    }

    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(description)
    }
}

/// A Postgres timeline ID. Each ID is reserved in the cluster document (the replicated cluster state) before
/// a promotion uses it, so no ID is used twice in the life of a cluster.
public typealias Timeline = UInt32

/// The point where a member's WAL ends: a timeline and an LSN, as Postgres reports them. Compare positions
/// with `ClusterDocument.isFresher`, never by their timeline IDs (protocol: Positions).
public struct WALPosition: Hashable, Codable, Sendable, CustomStringConvertible {
    public var timeline: Timeline
    public var lsn: LSN

    public init(timeline: Timeline, lsn: LSN) {
        self.timeline = timeline
        self.lsn = lsn
    }

    public var description: String { "\(lsn) on timeline \(timeline)" }
}

/// The cluster's record of one promotion and of the timeline that the promotion starts. The timeline holds
/// the WAL that one member wrote as primary.
public struct TimelineRecord: Hashable, Codable, Sendable {
    /// The outcome of the promotion, as far as the cluster knows it.
    public enum Status: String, Hashable, Codable, Sendable {
        /// The timeline ID is reserved for a promotion that has not yet been seen to succeed.
        case reserved = "reserved"
        /// The promotion succeeded, so standbys may follow this timeline.
        case open = "open"
        /// The promotion failed, or a later promotion replaced it. No member may ever follow this timeline.
        case burnt = "burnt"
    }

    /// The term of the Raft leader that reserved the timeline. When two positions are compared, the position
    /// whose timeline has the later epoch counts as more advanced.
    public var epoch: Term
    public var timeline: Timeline
    /// The timeline from which this timeline branched. It is nil for the cluster's first timeline.
    public var parent: Timeline?
    /// The LSN at which this timeline branched from its parent. The parent's WAL after this LSN is not part
    /// of this timeline's history. It is nil until `status` is `open`.
    public var switchLSN: LSN?
    public var member: MemberID
    /// The LSN at which the WAL of `member` ended when the timeline was reserved, or when the cluster started
    /// on this timeline. The cluster's history reaches at least this far.
    public var startLSN: LSN?
    public var status: Status

    /// The position on the parent timeline at which the WAL of `member` ended when this timeline was
    /// reserved. It is nil if `parent` or `startLSN` is nil.
    var start: WALPosition? {
        guard let parent, let startLSN else { return nil }
        return WALPosition(timeline: parent, lsn: startLSN)
    }

    /// Returns whether `fork`, from a timeline history file, shows the promotion that this record reserved:
    /// it left the same parent, and kept all the WAL for which its member was chosen.
    func isFulfilled(by fork: TimelineFork) -> Bool {
        fork.child == timeline && fork.parent == parent && fork.lsn >= startLSN ?? .zero
    }
}
