/// A summary of what the primary found when it last read a backup repository.
///
/// The repository itself is authoritative. The summary is kept in the cluster's shared state so that every
/// member can display it. Times are in seconds since 1970, and the coding keys appear in `matriarch status
/// --json`.
public struct RepositorySummary: Hashable, Codable, Sendable {
    /// One completed backup: its pgBackRest label, and the time at which it ended.
    public struct Backup: Hashable, Codable, Sendable {
        public var label: String
        public var ended: Int64

        public init(label: String, ended: Int64) { (self.label, self.ended) = (label, ended) }
    }

    /// The maximum length, in bytes, of each message in a `RepositorySummary` or a `BackupVerification`.
    public static let mostTextBytes = 1000

    public var newest: Backup?
    public var newestFull: Backup?
    /// The earliest point in time to which the cluster can be restored, in seconds since 1970; nil if there
    /// is none.
    public var restorableFrom: Int64?
    /// A description of WAL that is missing from the archive after the newest backup; nil if none is missing.
    /// With such a gap, no restore can reach the present.
    public var gap: String?
    /// The reason why the last backup failed or why the repository cannot be read; nil if there is no
    /// failure.
    public var failure: String?
    /// The type of the backup that failed, such as full or differential; nil unless `failure` is about a
    /// backup. It is stored so that a new primary retries that backup.
    public var failedType: String?
    /// A message that says which backup is older than the schedule allows; nil if no backup is overdue.
    public var overdue: String?
    /// A message that says that the newest backup contains damaged pages; nil if it contains none.
    public var damage: String?
    /// The labels of the backups in which a restore test found missing or damaged files, the oldest first.
    public var broken: [String]?
    /// The timelines that copies of this cluster, such as restored backups, have archived into the
    /// repository. A promotion in this cluster skips these timeline numbers.
    public var foreignTimelines: [Timeline]?

    private enum CodingKeys: String, CodingKey {
        case newest
        case newestFull = "newest_full"
        case restorableFrom = "restorable_from"
        case gap
        case failure
        case failedType = "failed_type"
        case overdue
        case damage
        case broken
        case foreignTimelines = "foreign_timelines"
    }

    public init() {}

    /// A message that says that a restore test found the newest backup broken, although the repository lists
    /// that backup; nil otherwise.
    var breakage: String? {
        newest.flatMap { broken?.contains($0.label) == true ? Self.text(ofBroken: $0.label) : nil }
    }

    public static func text(ofBroken label: String) -> String {
        "files of backup \(label) were missing or damaged in a restore test"
    }

    /// Limits for `foreignTimelines`. `mostForeign` is the maximum number of timelines in that list.
    /// `longestSkip` is the maximum number of timeline numbers that a promotion skips to avoid those
    /// timelines.
    public static let (mostForeign, longestSkip) = (32, Timeline(1000))

    public static func text(ofForeign timelines: [Timeline]) -> String {
        "a copy of the cluster (such as a restored backup) has archived timeline "
            + "\(timelines.map(String.init).joined(separator: ", ")) into the repository. This "
            + "cluster's restores and promotions ignore the copy's timelines. Whenever you make such "
            + "a copy, set archive_mode = off on it before you start it"
    }
}

/// The result of the last restore test (`matriarch backup verify`).
public struct BackupVerification: Hashable, Codable, Sendable {
    /// The time at which the test ended, in seconds since 1970.
    public var ended: Int64
    public var member: String
    /// The label of the backup that was restored.
    public var backup: String?
    /// The LSN that WAL replay had to reach for the test to pass.
    public var target: LSN?
    /// The reason why the test failed; nil if the backup was restored and WAL replay reached `target`.
    public var failure: String?
    /// The label of the backup whose files were missing or damaged; nil unless the test failed for that
    /// reason.
    public var broken: String?

    public init(ended: Int64, member: String, backup: String?, target: LSN?, failure: String?) {
        (self.ended, self.member, self.backup) = (ended, member, backup)
        (self.target, self.failure) = (target, failure)
    }
}

/// The state of one backup repository, without any credentials. It appears under the key `backup` in
/// `matriarch status --json`.
public struct BackupStatus: Hashable, Codable, Sendable {
    public var repository: String
    public var schedule: BackupSchedule
    /// A summary of the repository's contents; nil until the primary has read the repository.
    public var record: RepositorySummary?
    public var verification: BackupVerification?

    private enum CodingKeys: String, CodingKey {
        case repository
        case schedule
        case record = "found"
        case verification = "verified"
    }
}
