public import Postgres
public import Supervision

/// Describes what can be restored from a backup repository. It is built by checking the repository's backups
/// and archived WAL against the cluster's timeline history (docs/internals/backup.md). Times are in seconds
/// since 1970.
public struct BackupCatalog: Hashable, Sendable {
    public typealias Kind = BackupKind

    /// One completed backup in the repository.
    public struct Backup: Hashable, Codable, Sendable {
        public var label: String
        public var kind: Kind
        public var began: Int64
        /// The time at which the backup ended, rounded down to the second. The earliest time to which the
        /// backup can certainly be restored is therefore one second later.
        public var ended: Int64
        public var start: LSN
        /// The LSN at which the backup ended. Restored data is consistent once WAL replay has reached this
        /// LSN.
        public var stop: LSN
        public var timeline: Timeline
        /// The size of the restored data directory, in bytes.
        public var bytes: UInt64
        /// The number of bytes that this backup added to the repository.
        public var storedBytes: UInt64
        /// Whether pgBackRest found pages with a wrong checksum. It copied such pages into the backup
        /// unchanged.
        public var hasErrors = false
        /// True if a restore test found that files which this backup needs are missing or damaged; nil
        /// otherwise.
        public var isBroken: Bool?
        /// The major version of Postgres.
        public var major: Int?
        /// Whether the backup lies on the cluster's timeline history. It is false if the backup includes WAL
        /// that was abandoned in a failover.
        public var isOnHistory = false
        /// Whether the backup can be restored: it lies on the timeline history, and the archive has all its
        /// WAL from `start` to `stop`.
        public var isRestorable = false

        private enum CodingKeys: String, CodingKey {
            case label
            case kind = "type"
            case began
            case ended
            case start = "start_lsn"
            case stop = "stop_lsn"
            case timeline
            case bytes
            case storedBytes = "stored_bytes"
            case hasErrors = "has_errors"
            case isBroken = "broken"
            case major
            case isOnHistory = "on_history"
            case isRestorable = "restorable"
        }
    }

    /// A point to which the cluster can be restored, as a time and an LSN.
    public struct RestorablePoint: Hashable, Codable, Sendable {
        public var time: Int64
        public var lsn: LSN
    }

    /// A range of points to which the cluster can be restored. It begins at the end of a backup, and extends
    /// as far as the archived WAL has no gap.
    public struct RestorableRange: Hashable, Codable, Sendable {
        public var from: RestorablePoint
        /// The end LSN of the range's last WAL segment, and the time at which that segment was archived. The
        /// segment's last record and last commit are earlier than this point.
        public var to: RestorablePoint
        /// The timeline that a restore into this range uses as its recovery target timeline.
        public var timeline: Timeline
        /// The major version of Postgres.
        public var major: Int?
    }

    /// A range of files that is missing from the WAL archive, so that WAL replay cannot get from the LSN
    /// `from` to the LSN `to`.
    public struct WALArchiveGap: Hashable, Codable, Sendable, CustomStringConvertible {
        public var from: LSN
        /// The LSN at which the missing WAL ends. It equals `from` if the missing file is a timeline history
        /// file.
        public var to: LSN
        public var firstFile: String
        public var lastFile: String

        private enum CodingKeys: String, CodingKey {
            case from = "from_lsn"
            case to = "to_lsn"
            case firstFile = "first_file"
            case lastFile = "last_file"
        }

        public var description: String {
            let files = firstFile == lastFile ? firstFile : "\(firstFile) to \(lastFile)"
            return "the WAL archive lacks \(files), so a restore can't replay beyond \(from)"
        }
    }

    /// A period during which the cluster had this catalog's system identifier. A major upgrade, or its
    /// rollback, starts a new period.
    struct SystemIdentifierPeriod: Hashable, Sendable {
        /// pgBackRest's sequence number for the period's archive directory
        /// (`PgBackRestSystemInfo.Archive.number`).
        let number: Int
        /// The time at which the period's last WAL segment was archived.
        let end: Int64
    }

    /// The backups, oldest first. `spans` and `gaps` are in the same order.
    public var backups: [Backup] = []
    public var spans: [RestorableRange] = []
    /// The gaps in the archived WAL, from the start of the oldest backup onwards.
    public var gaps: [WALArchiveGap] = []
    /// The type of a backup that was started after the newest completed one, and is still running or was
    /// interrupted; nil if there is no such backup.
    public var unfinished: Kind?
    /// The newest timeline in the timeline history.
    public var timeline: Timeline = 1
    public var segmentBytes: UInt64 = 16 << 20
    /// The system identifier of the Postgres data that this catalog's backups and WAL belong to.
    public var systemIdentifier: UInt64 = 0
    /// The major version of Postgres, such as `15`.
    public var version = ""
    /// The timelines in the archive that were started by a copy of the cluster, such as a restored backup,
    /// and not by the cluster itself.
    public var foreignTimelines: [Timeline] = []
    /// The contents of Matriarch's own metadata file, which the primary writes into the repository; nil if
    /// the file is missing or unreadable.
    public var note: RepositoryMetadata?
    /// The reason why the metadata file (`note`) cannot be read; nil if there is no such error. Restores work
    /// without the file, and the primary writes it again.
    public var noteFailure: String?
    /// The repository directory into which WAL is currently archived. It is nil after a change of the major
    /// version, until the pgBackRest stanza has been upgraded.
    public var archive: String?
    /// Whether the major version has changed since the last backup, so that the next backup must be a full
    /// one.
    public var needsFullAfterVersionChange = false
    /// The catalogs for the cluster's other system identifiers (each major upgrade creates one), oldest
    /// first. The list is empty unless the caller asked for them.
    public var former: [BackupCatalog] = []
    var periods: [SystemIdentifierPeriod] = []
    /// Maps the label of each backup to the labels of the earlier backups whose files it needs.
    var references: [String: [String]] = [:]
    /// The missing files that could be copied from the cluster's other repository. Each element lists either
    /// one timeline history file or the segments of one short gap.
    var copyableMissingFiles: [[String]] = []

    public init() {}

    /// The newest backup that can be restored.
    public var newest: Backup? { backups.last(where: \.isRestorable) }

    /// The first gap that prevents WAL replay from the newest backup up to the present; nil if there is none.
    public var openGap: WALArchiveGap? {
        guard let last = backups.last(where: \.isOnHistory) else { return nil }
        return gaps.first { $0.to > last.start }
    }

    public func choice(forLSN lsn: LSN) -> (backup: Backup, span: RestorableRange)? {
        guard let span = spans.last(where: { $0.from.lsn <= lsn && lsn <= $0.to.lsn }) else { return nil }
        return backups(in: span).last { $0.stop <= lsn }.map { ($0, span) }
    }

    /// The newest restorable backup, with the range that can be restored from it. That range does not reach
    /// the present if `openGap` is set.
    public var latestChoice: (backup: Backup, span: RestorableRange)? {
        spans.last.flatMap { choice(forLSN: $0.to.lsn) }
    }

    public func backups(in span: RestorableRange) -> [Backup] {
        backups.filter { $0.isRestorable && span.from.lsn <= $0.stop && $0.stop <= span.to.lsn }
    }
}
