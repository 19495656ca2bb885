/// One round of the primary's care for the WAL archive (protocol: Archive).
public struct ArchivePlan: Hashable, Codable, Sendable {
    /// The archive is known to be complete up to here. Nil when no member knows: then the round begins where
    /// the local hold on WAL does, and without one at the oldest segment that is there.
    public var from: LSN?
    /// The members that may have a segment which this one lacks, because it was cloned or rewound since.
    public var siblings: [Upstream]

    public init(from: LSN?, siblings: [Upstream] = []) { (self.from, self.siblings) = (from, siblings) }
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

    public init(upTo: LSN, nextAt: LSN) { (self.upTo, self.nextAt) = (upTo, nextAt) }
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

    private enum CodingKeys: String, CodingKey {
        case upTo = "complete_to"
        case failure = "failure"
    }

    public init(upTo: Position?, failure: String? = nil) { (self.upTo, self.failure) = (upTo, failure) }
}
