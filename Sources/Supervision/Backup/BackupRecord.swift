/// What the primary last found in the repository. The repository is the truth; the document carries this
/// summary so that every member can show it. Times are seconds since 1970, and keys are those of the status.
public struct BackupRecord: Hashable, Codable, Sendable {
    public struct Backup: Hashable, Codable, Sendable {
        public var label: String
        public var ended: Int64

        public init(label: String, ended: Int64) { (self.label, self.ended) = (label, ended) }
    }

    /// The limit of each text in a record or a verification.
    public static let mostTextBytes = 1000

    public var newest: Backup?
    public var newestFull: Backup?
    /// The earliest time that can be restored.
    public var restorableFrom: Int64?
    /// WAL that the archive lacks after the newest backup, so that no restore reaches the present.
    public var gap: String?
    /// Why the last backup failed, or the repository can't be read.
    public var failure: String?
    /// While `failure` is that of a backup: its type, so that the next primary takes it again.
    public var failedType: String?
    /// Which backup is older than the schedule allows.
    public var overdue: String?
    /// The newest backup has damaged pages.
    public var damage: String?
    /// The labels of the backups whose files a restore test has found missing or damaged, oldest first.
    public var broken: [String]?
    /// The timelines that copies of the cluster have archived. No promotion takes their numbers.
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

    /// Why the newest backup would not restore, although the repository lists it.
    var breakage: String? {
        newest.flatMap { broken?.contains($0.label) == true ? Self.text(ofBroken: $0.label) : nil }
    }

    public static func text(ofBroken label: String) -> String {
        "files of backup \(label) were missing or damaged in a restore test"
    }

    /// How many foreign timelines a record names, and how many numbers a promotion skips for them.
    public static let (mostForeign, longestSkip) = (32, Timeline(1000))

    public static func text(ofForeign timelines: [Timeline]) -> String {
        "a copy of the cluster (such as a restored backup) has archived timeline "
            + "\(timelines.map(String.init).joined(separator: ", ")) into the repository. This "
            + "cluster's restores and promotions ignore the copy's timelines. Whenever you make such "
            + "a copy, set archive_mode = off on it before you start it"
    }
}

/// The last restore test (`matriarch backup verify`).
public struct BackupVerification: Hashable, Codable, Sendable {
    /// When the test ended, in seconds since 1970.
    public var ended: Int64
    public var member: String
    /// The label of the backup that was restored.
    public var backup: String?
    /// The position that replay had to reach.
    public var target: LSN?
    /// Nil when replay reached it.
    public var failure: String?
    /// The backup whose files were missing or damaged, if that is the failure.
    public var broken: String?

    public init(ended: Int64, member: String, backup: String?, target: LSN?, failure: String?) {
        (self.ended, self.member, self.backup) = (ended, member, backup)
        (self.target, self.failure) = (target, failure)
    }
}

/// What everybody may know of the backups: the key `backup` of the status.
public struct BackupStatus: Hashable, Codable, Sendable {
    public var repository: String
    public var schedule: BackupSchedule
    /// Nil until the primary has read the repository.
    public var record: BackupRecord?
    public var verification: BackupVerification?

    private enum CodingKeys: String, CodingKey {
        case repository
        case schedule
        case record = "found"
        case verification = "verified"
    }
}
