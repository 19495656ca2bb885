/// Where and when the cluster is backed up (`matriarch backup configure`).
public struct BackupPolicy: Hashable, Codable, Sendable {
    /// Every new document carries the policy.
    public static let mostBytes = 16 << 10

    public var repository: BackupRepository
    public var schedule: BackupSchedule

    public init(repository: BackupRepository, schedule: BackupSchedule) {
        (self.repository, self.schedule) = (repository, schedule)
    }
}

/// A repository of pgBackRest, with all that it takes to open it.
public struct BackupRepository: Hashable, Codable, Sendable {
    /// A line of pgBackRest's settings file, such as `repo1-s3-region=eu-west-1`.
    public struct Option: Hashable, Codable, Sendable {
        public var name: String
        public var value: String

        public init(_ name: String, _ value: String) { (self.name, self.value) = (name, value) }
    }

    /// As the operator names it: an absolute path, or `s3://BUCKET/PREFIX`.
    public var location: String
    public var stanza: String
    public var options: [Option] = []
    /// Keys and the passphrase. They are written to a file of mode 0600, and nowhere else.
    public var secrets: [Option] = []
    /// The certificates (PEM) by which an S3 endpoint is verified; nil for the system's.
    public var certificateAuthority: String?

    public init(location: String, stanza: String) { (self.location, self.stanza) = (location, stanza) }

    var bytes: Int {
        (options + secrets).reduce(location.utf8.count) { $0 + $1.name.utf8.count + $1.value.utf8.count }
            + (certificateAuthority?.utf8.count ?? 0)
    }
}

/// Everybody may read this, so the keys are those of the status. An interval of 0 is never.
public struct BackupSchedule: Hashable, Codable, Sendable {
    public var fullSeconds: Int64 = 7 * 86400
    public var differentialSeconds: Int64 = 86400
    public var verifySeconds: Int64 = 7 * 86400
    /// The minute of the day, in UTC, at which backups with an interval of whole days begin; nil for any.
    public var minuteOfDay: Int?
    public var retentionDays = 14
    public var archiveTimeoutSeconds: Int64 = 60

    private enum CodingKeys: String, CodingKey {
        case fullSeconds = "full_seconds"
        case differentialSeconds = "diff_seconds"
        case verifySeconds = "verify_seconds"
        case minuteOfDay = "minute_of_day"
        case retentionDays = "retention_days"
        case archiveTimeoutSeconds = "archive_timeout_seconds"
    }

    public init() {}
}
