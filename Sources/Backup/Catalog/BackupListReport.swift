public import Postgres
public import Supervision

/// The agent's reply to `matriarch backup list` for one repository. Times are in seconds since 1970.
public struct BackupListReport: Hashable, Codable, Sendable {
    /// The type and time of the next automatic backup.
    public struct NextScheduledBackup: Hashable, Codable, Sendable {
        public var type: BackupCatalog.Kind
        public var time: Int64
    }

    public var repository: String
    public var backups: [BackupCatalog.Backup]
    public var spans: [BackupCatalog.RestorableRange]
    public var gaps: [BackupCatalog.WALArchiveGap]
    /// The reason why the cluster cannot be restored up to the present; nil if there is no such problem.
    public var gap: String?
    public var unfinished: BackupCatalog.Kind?
    public var next: NextScheduledBackup?
    public var verified: BackupVerification?
    /// The reason why the last backup failed; nil if it did not fail.
    public var failure: String?
    public var archiveFailure: String?
    public var overdue: String?
    /// The timelines that copies of the cluster have archived into the repository.
    public var foreignTimelines: [Timeline]?
    /// The major version of the Postgres that currently writes into the repository; nil if the repository
    /// does not know that version yet.
    public var major: Int?

    /// The reason why this repository could not be read, in a cluster with two repositories; nil if it was
    /// read.
    public var unreadable: String?

    private enum CodingKeys: String, CodingKey {
        case repository, backups, spans, gaps, gap, unfinished, next, verified, failure, overdue, major
        case unreadable
        case archiveFailure = "archive_failure"
        case foreignTimelines = "foreign_timelines"
    }

    public init(_ catalog: BackupCatalog, _ status: BackupStatus, archive: ArchiveStatus?, at now: Int64) {
        (repository, verified, failure) = (status.repository, status.verification, status.record?.failure)
        (backups, spans, gaps) = (
            catalog.versions.flatMap(\.backups).sorted { $0.ended < $1.ended },
            catalog.versions.flatMap(\.spans).sorted { $0.from.time < $1.from.time }, catalog.gaps
        )
        (foreignTimelines, major) = (catalog.foreignTimelines, Int(catalog.version))
        (gap, unfinished, archiveFailure) = (catalog.failure, catalog.unfinished, archive?.failure)
        next = status.schedule.next(after: catalog, at: now).map {
            NextScheduledBackup(type: $0.kind, time: $0.time)
        }
        if gap != nil, let time = next?.time, time > now {
            next = NextScheduledBackup(type: .differential, time: now)
        }
        overdue = status.schedule.overdue(catalog.record, at: now)
    }

    /// Encodes the report. A missing value is written as null instead of being omitted, except for
    /// `unreadable`.
    public func encode(to encoder: any Encoder) throws {
        var keys = encoder.container(keyedBy: CodingKeys.self)
        try keys.encode(repository, forKey: .repository)
        try keys.encode(backups, forKey: .backups)
        try keys.encode(spans, forKey: .spans)
        try keys.encode(gaps, forKey: .gaps)
        try keys.encode(gap, forKey: .gap)
        try keys.encode(unfinished, forKey: .unfinished)
        try keys.encode(next, forKey: .next)
        try keys.encode(verified, forKey: .verified)
        try keys.encode(failure, forKey: .failure)
        try keys.encode(archiveFailure, forKey: .archiveFailure)
        try keys.encode(overdue, forKey: .overdue)
        try keys.encode(major, forKey: .major)
        try keys.encodeIfPresent(unreadable, forKey: .unreadable)
        try keys.encode(foreignTimelines, forKey: .foreignTimelines)
    }
}

/// The reports of both backup repositories. In JSON, the first report's keys are at the top level, and the
/// second report is nested under the key `second`.
public struct BackupListReports: Hashable, Codable, Sendable {
    public var first: BackupListReport
    public var second: BackupListReport?

    private enum CodingKeys: String, CodingKey { case second }

    public init(_ first: BackupListReport, second: BackupListReport?) {
        (self.first, self.second) = (first, second)
    }

    public init(from decoder: any Decoder) throws {
        first = try BackupListReport(from: decoder)
        second = try decoder.container(keyedBy: CodingKeys.self).decodeIfPresent(
            BackupListReport.self, forKey: .second)
    }

    public func encode(to encoder: any Encoder) throws {
        try first.encode(to: encoder)
        var keys = encoder.container(keyedBy: CodingKeys.self)
        try keys.encode(second, forKey: .second)
    }
}
