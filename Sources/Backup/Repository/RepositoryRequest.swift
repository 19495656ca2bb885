public import Postgres
public import Supervision

/// What `matriarch backup configure` asks of the agent. It travels in place of `--repository`.
public struct RepositoryRequest: Hashable, Codable, Sendable {
    public var repository = RepositoryChange()
    public var fullSeconds: Int64?
    public var differentialSeconds: Int64?
    public var verifySeconds: Int64?
    /// Negative for any time of the day.
    public var minuteOfDay: Int?
    public var retentionDays: Int?
    public var archiveTimeoutSeconds: Int64?

    public init() {}

    public var isEmpty: Bool { self == RepositoryRequest() }

    public func applied(to present: BackupPolicy?, cluster: String) throws(BackupError) -> BackupPolicy {
        var schedule = present?.schedule ?? BackupSchedule()
        schedule.fullSeconds = fullSeconds ?? schedule.fullSeconds
        schedule.differentialSeconds = differentialSeconds ?? schedule.differentialSeconds
        schedule.verifySeconds = verifySeconds ?? schedule.verifySeconds
        if let minuteOfDay { schedule.minuteOfDay = minuteOfDay < 0 ? nil : minuteOfDay }
        schedule.retentionDays = retentionDays ?? schedule.retentionDays
        schedule.archiveTimeoutSeconds = archiveTimeoutSeconds ?? schedule.archiveTimeoutSeconds
        let stanza = BackupRepository.stanza(ofCluster: cluster)
        return BackupPolicy(
            repository: try repository.applied(to: present?.repository, stanza: stanza), schedule: schedule)
    }
}

/// The answer of `matriarch backup configure`: the settings without secrets, and what was done.
public struct RepositoryAnswer: Hashable, Codable, Sendable {
    public struct Settings: Hashable, Codable, Sendable {
        public var repository: String
        public var stanza: String
        public var encrypted: Bool
        public var endpoint: String?
        public var region: String?
        public var uriStyle: String?
        public var hasOwnAuthority: Bool
        public var schedule: BackupSchedule

        private enum CodingKeys: String, CodingKey {
            case repository
            case stanza
            case encrypted
            case endpoint = "s3_endpoint"
            case region = "s3_region"
            case uriStyle = "s3_uri_style"
            case hasOwnAuthority = "s3_own_ca"
            case schedule
        }

        init(_ policy: BackupPolicy) {
            typealias Name = BackupRepository.Name
            let given = policy.repository
            (repository, stanza, encrypted) = (given.location, given.stanza, given.isEncrypted)
            endpoint = given[Name.endpoint].map { "\($0):\(given[Name.port] ?? "443")" }
            (region, uriStyle) = (given[Name.region], given[Name.uriStyle])
            (hasOwnAuthority, schedule) = (given.certificateAuthority != nil, policy.schedule)
        }
    }

    public var verdict = CommandAnswer.Verdict.accepted
    public var lines: [String]
    /// Nil when there are no backups.
    public var settings: Settings?

    private enum CodingKeys: String, CodingKey {
        case verdict
        case lines
        case settings = "backup"
    }

    public init(_ policy: BackupPolicy?, lines: [String]) {
        (settings, self.lines) = (policy.map(Settings.init), lines)
    }
}
