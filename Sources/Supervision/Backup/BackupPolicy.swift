/// Where and when the cluster is backed up, as set by `matriarch backup configure`.
public struct BackupPolicy: Hashable, Codable, Sendable {
    /// The maximum size of a repository's settings, in bytes. The size is limited because the policy is part
    /// of the cluster's shared state, which is sent to the members in full after every change.
    public static let mostBytes = 16 << 10

    public var repository: BackupRepository
    public var schedule: BackupSchedule

    public init(repository: BackupRepository, schedule: BackupSchedule) {
        (self.repository, self.schedule) = (repository, schedule)
    }
}

/// A pgBackRest repository, with all the settings and credentials that are needed to access it.
public struct BackupRepository: Hashable, Codable, Sendable {
    /// One option in pgBackRest's configuration file, such as `repo1-s3-region=eu-west-1`.
    public struct Option: Hashable, Codable, Sendable {
        public var name: String
        public var value: String

        public init(_ name: String, _ value: String) { (self.name, self.value) = (name, value) }
    }

    /// The repository's location as the operator gave it: an absolute path, or `s3://BUCKET/PREFIX`.
    public var location: String
    public var stanza: String
    public var options: [Option] = []
    /// The options that hold access keys and the encryption passphrase. They are passed to pgBackRest only in
    /// a file with mode 0600.
    public var secrets: [Option] = []
    /// The CA certificates, in PEM format, that are used to verify an S3 endpoint; nil to use the system's CA
    /// certificates.
    public var certificateAuthority: String?

    public init(location: String, stanza: String) { (self.location, self.stanza) = (location, stanza) }

    var bytes: Int {
        (options + secrets).reduce(location.utf8.count) { $0 + $1.name.utf8.count + $1.value.utf8.count }
            + (certificateAuthority?.utf8.count ?? 0)
    }
}

/// How often backups and restore tests run, and how long backups are kept. An interval of 0 means never. The
/// schedule contains no secrets, and appears with these coding keys in `matriarch status --json`.
public struct BackupSchedule: Hashable, Codable, Sendable {
    public var fullSeconds: Int64 = 7 * 86400
    public var differentialSeconds: Int64 = 86400
    public var verifySeconds: Int64 = 7 * 86400
    /// The start time, in minutes after midnight UTC, for backups whose interval is a whole number of days;
    /// nil if they may start at any time.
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
