/// One round of the primary's care for the WAL archive (protocol: Archive).
public struct ArchivePlan: Hashable, Codable, Sendable {
    /// The archive is known to be complete up to here. Nil when no member knows: then the round begins where
    /// the local hold on WAL does, and without one at the oldest segment that is there.
    public var from: LSN?
    /// The members that may have a segment which this one lacks, because it was cloned or rewound since.
    public var siblings: [Upstream] = []
}

public struct ArchiveOutcome: Hashable, Codable, Sendable {
    /// Along the primary's history, every segment that ends at or before this position is in the archive or
    /// was reported as `missing`. So is the history file of every timeline that begins before it.
    public var upTo: LSN
    /// Another round has nothing to do until the primary has written up to here.
    public var nextAt: LSN
    /// Why WAL that is waiting does not reach the archive.
    public var failure: String?
    /// WAL of former primaries that no reachable member has. It is reported once, and passed over.
    public var missing: String?
    public var lag: ArchiveLag?

    public init(upTo: LSN, nextAt: LSN) { (self.upTo, self.nextAt) = (upTo, nextAt) }
}

/// How far the archive is behind the primary. The keys are those of the status.
public struct ArchiveLag: Hashable, Codable, Sendable {
    /// The complete segments that wait for the archiver.
    public var segments: Int
    /// For how long the oldest of them has waited.
    public var seconds: Int64
    /// The loss of all members would cost the commits of at most so many seconds. Nil without an
    /// `archive_timeout`, since a segment may then stay incomplete for any time.
    public var rpoSeconds: Int64?

    private enum CodingKeys: String, CodingKey {
        case segments
        case seconds
        case rpoSeconds = "rpo_seconds"
    }

    public init(segments: Int, seconds: Int64, archiveTimeout: Int64) {
        (self.segments, self.seconds) = (segments, seconds)
        rpoSeconds = archiveTimeout > 0 ? seconds + archiveTimeout : nil
    }
}

/// What a member keeps of the WAL that the archive may lack.
public enum ArchiveHold: Hashable, Codable, Sendable {
    /// Keep the WAL from here on; with nil, from wherever it is kept now.
    case keep(from: LSN?)
    /// The primary does not archive.
    case release
}

/// The primary's word on the archive: part of its beacon, and the key `archive` of the status.
public struct ArchiveNews: Hashable, Codable, Sendable {
    /// See `ArchiveOutcome.upTo`; nil before the first round.
    public var upTo: Position?
    /// Why archiving has been failing for a while.
    public var failure: String?
    /// Nil before the first round, and from a primary of release 0.3.
    public var lag: ArchiveLag?

    private enum CodingKeys: String, CodingKey {
        case upTo = "complete_to"
        case failure
        case lag
    }
}
