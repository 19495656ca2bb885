public import Postgres
public import Supervision

/// What a repository can restore: its backups and its WAL, held against the timeline history
/// (docs/internals/backup.md). Times are seconds since 1970.
public struct BackupCatalog: Hashable, Sendable {
    public typealias Kind = BackupKind

    public struct Backup: Hashable, Codable, Sendable {
        public var label: String
        public var kind: Kind
        public var began: Int64
        /// Rounded down, so the first time that the backup can restore is a second later.
        public var ended: Int64
        public var start: LSN
        /// A restore is consistent from here on.
        public var stop: LSN
        public var timeline: Timeline
        /// The size of the restored data directory.
        public var bytes: UInt64
        /// What this backup added to the repository.
        public var storedBytes: UInt64
        /// pgBackRest found pages with a wrong checksum, and copied them as they were.
        public var hasErrors = false
        /// A restore test has found files that it needs missing or damaged; nil otherwise.
        public var isBroken: Bool?
        /// Postgres' major version; nil from an agent of release 0.3.
        public var major: Int?
        /// False for a backup of WAL that a failover has cut off.
        public var isOnHistory = false
        /// It is on the history, and the archive has its WAL from `start` to `stop`.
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

    public struct Point: Hashable, Codable, Sendable {
        public var time: Int64
        public var lsn: LSN
    }

    /// Unbroken WAL from the end of a backup on.
    public struct Span: Hashable, Codable, Sendable {
        public var from: Point
        /// The end of the last segment, and when that was archived. Its last record and commit are earlier.
        public var to: Point
        /// The timeline to recover to.
        public var timeline: Timeline
        /// Postgres' major version; nil from an agent of release 0.3.
        public var major: Int?
    }

    /// Files that the archive lacks, so that no restore gets from `from` to `to`.
    public struct Gap: Hashable, Codable, Sendable, CustomStringConvertible {
        public var from: LSN
        /// Equal to `from` for a timeline history file.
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

    /// A time in which this system identifier was the cluster's.
    struct Period: Hashable, Sendable {
        /// See `CatalogInfo.Archive.number`.
        let number: Int
        /// When its last segment was archived.
        let end: Int64
    }

    /// Oldest first, as are spans and gaps.
    public var backups: [Backup] = []
    public var spans: [Span] = []
    /// From the oldest backup on.
    public var gaps: [Gap] = []
    /// The kind of a backup that was begun after the newest one, and is running or was broken off.
    public var unfinished: Kind?
    /// The last timeline of the history.
    public var timeline: Timeline = 1
    public var segmentBytes: UInt64 = 16 << 20
    /// Of the database that the repository belongs to.
    public var systemIdentifier: UInt64 = 0
    /// Postgres' major version, such as `15`.
    public var version = ""
    /// The timelines in the archive that a copy of the cluster has begun.
    public var foreignTimelines: [Timeline] = []
    /// What the primary has last written into the repository.
    public var note: RepositoryNote?
    /// Why that can't be read. It keeps no restore from working, and the primary writes it anew.
    public var noteFailure: String?
    /// The directory that takes the WAL now; nil until the repository is told of a change of version.
    public var archive: String?
    /// The version has changed since the last backup, so the next one must be full.
    public var beginsAnew = false
    /// The catalogs of the other system identifiers, oldest first, if they were asked for.
    public var former: [BackupCatalog] = []
    var periods: [Period] = []
    /// For each label, the earlier backups whose files it needs.
    var references: [String: [String]] = [:]
    /// What another repository may supply: a history file, or the segments of a short gap, in each element.
    var lackedFiles: [[String]] = []

    public init() {}

    /// The newest backup that can be restored.
    public var newest: Backup? { backups.last(where: \.isRestorable) }

    /// The first gap that keeps the newest backup from reaching the present.
    public var openGap: Gap? {
        guard let last = backups.last(where: \.isOnHistory) else { return nil }
        return gaps.first { $0.to > last.start }
    }

    public func choice(forLSN lsn: LSN) -> (backup: Backup, span: Span)? {
        guard let span = spans.last(where: { $0.from.lsn <= lsn && lsn <= $0.to.lsn }) else { return nil }
        return backups(in: span).last { $0.stop <= lsn }.map { ($0, span) }
    }

    /// The newest backup with its span, which does not reach the present if there is an `openGap`.
    public var latestChoice: (backup: Backup, span: Span)? {
        spans.last.flatMap { choice(forLSN: $0.to.lsn) }
    }

    public func backups(in span: Span) -> [Backup] {
        backups.filter { $0.isRestorable && span.from.lsn <= $0.stop && $0.stop <= span.to.lsn }
    }
}
