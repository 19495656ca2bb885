/// The input for one archive round. In this periodic job, the primary archives the WAL that former primaries
/// left unarchived, and checks the progress of Postgres' own archiver (protocol: Archive).
public struct ArchivePlan: Hashable, Codable, Sendable {
    /// The LSN up to which the archive is known to be complete; nil if no member knows.
    ///
    /// If it is nil, the round starts at the replication slot that retains unarchived WAL on this member.
    /// Without that slot, the round starts at the oldest local WAL segment.
    public var from: LSN?
    /// The other members from which a WAL segment can be fetched. This member may lack a segment if it was
    /// cloned or rewound after the segment was written.
    public var siblings: [Upstream] = []
}

/// The result of one archive round, the periodic job in which the primary completes and checks the WAL
/// archive.
public struct ArchiveOutcome: Hashable, Codable, Sendable {
    /// The LSN up to which the archive is complete. Every segment in the primary's timeline history that ends
    /// at or before this LSN is in the archive or was reported in `missing`. The same holds for the history
    /// file of every timeline that begins before this LSN.
    public var upTo: LSN
    /// The LSN that the primary's WAL must reach before another round has any work to do.
    public var nextAt: LSN
    /// The reason why pending WAL is not reaching the archive; nil if archiving works.
    public var failure: String?
    /// A description of unarchived WAL from former primaries that no reachable member has; nil if there is
    /// none. Such a gap is reported once and then skipped.
    public var missing: String?
    public var lag: ArchiveLag?

    public init(upTo: LSN, nextAt: LSN) { (self.upTo, self.nextAt) = (upTo, nextAt) }
}

/// How far the WAL archive is behind the primary. The coding keys appear in `matriarch status --json`.
public struct ArchiveLag: Hashable, Codable, Sendable {
    /// The number of completed WAL segments that are waiting to be archived.
    public var segments: Int
    /// How long the oldest unarchived segment has been waiting, in seconds.
    public var seconds: Int64
    /// The maximum number of seconds of commits that would be lost if all members were lost now. It is nil if
    /// `archive_timeout` is off, because a segment can then stay incomplete, and so unarchived, indefinitely.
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

/// Says how much WAL a member must retain, by means of a replication slot, because the WAL may not be
/// archived yet.
public enum ArchiveWALRetention: Hashable, Codable, Sendable {
    /// The member retains WAL from the given LSN onwards. With nil, it keeps retaining WAL from the same
    /// position as before.
    case keep(from: LSN?)
    /// The member retains no WAL for the archive, because the primary does not archive.
    case release
}

/// The primary's report on the state of the WAL archive. It is sent to the other members with the heartbeats,
/// and appears under the key `archive` in the status.
public struct ArchiveStatus: Hashable, Codable, Sendable {
    /// The WAL position up to which the archive is complete (see `ArchiveOutcome.upTo`); nil until the
    /// primary has first checked the archive.
    public var upTo: WALPosition?
    /// The reason why archiving is failing; nil if it works or has only just begun to fail.
    public var failure: String?
    /// How far the archive is behind the primary. It is nil until the primary has first checked the archive.
    public var lag: ArchiveLag?

    private enum CodingKeys: String, CodingKey {
        case upTo = "complete_to"
        case failure
        case lag
    }
}
