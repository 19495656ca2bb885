public import Postgres
public import Supervision

/// The changes to the backup settings that `matriarch backup configure` sends to the agent. The request is
/// encoded as JSON, and sent as the value of the `--repository` argument. A nil property leaves its setting
/// unchanged.
public struct BackupConfigureRequest: Hashable, Codable, Sendable {
    public var repository = RepositoryChange()
    public var fullSeconds: Int64?
    public var differentialSeconds: Int64?
    public var verifySeconds: Int64?
    /// The time of day for scheduled backups, in minutes after midnight. A negative value removes the fixed
    /// time, so that backups may run at any time of day.
    public var minuteOfDay: Int?
    public var retentionDays: Int?
    public var archiveTimeoutSeconds: Int64?

    public init() {}

    public var isEmpty: Bool { self == BackupConfigureRequest() }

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

extension RepositoryChange {
    /// Returns the backup policy that results from applying this change to the cluster's second repository. A
    /// new second repository gets the encryption settings of the first, unless the change gives it its own
    /// passphrase.
    public func appliedAsSecond(in document: ClusterDocument) throws(BackupError) -> BackupPolicy {
        let stanza =
            document.backup?.repository.stanza ?? BackupRepository.stanza(ofCluster: document.clusterName)
        var like = document.backup?.repository
        like?.remove { !BackupRepository.OptionName.ofCipher.contains($0) }
        like?.certificateAuthority = nil
        let repository = try applied(to: document.backups(.second)?.policy.repository ?? like, stanza: stanza)
        return BackupPolicy(repository: repository, schedule: document.backup?.schedule ?? BackupSchedule())
    }
}

/// The agent's reply to `matriarch backup configure`: the backup settings without secrets, and a description
/// of what was done.
public struct BackupConfigureReply: Hashable, Codable, Sendable {
    /// The settings of one backup repository as they are shown to the operator, without secrets.
    public struct Settings: Hashable, Codable, Sendable {
        public var repository: String
        public var stanza: String
        public var encrypted: Bool
        public var endpoint: String?
        public var region: String?
        public var uriStyle: String?
        public var hasOwnAuthority: Bool
        public var schedule: BackupSchedule
        /// The pgBackRest options that have no command-line flag of their own; nil if there are none. For a
        /// secret option, only the name is listed.
        public var options: [String]?

        private enum CodingKeys: String, CodingKey {
            case repository
            case stanza
            case encrypted
            case endpoint = "s3_endpoint"
            case region = "s3_region"
            case uriStyle = "s3_uri_style"
            case hasOwnAuthority = "s3_own_ca"
            case schedule
            case options
        }

        init(_ policy: BackupPolicy) {
            typealias Name = BackupRepository.OptionName
            let given = policy.repository
            (repository, stanza, encrypted) = (given.location, given.stanza, given.isEncrypted)
            endpoint = given[Name.endpoint].map { "\($0):\(given[Name.port] ?? "443")" }
            (region, uriStyle) = (given[Name.region], given[Name.uriStyle])
            (hasOwnAuthority, schedule) = (given.certificateAuthority != nil, policy.schedule)
            let flagged =
                Name.ofCipher
                + (given.isS3
                    ? [Name.endpoint, Name.port, Name.region, Name.uriStyle, Name.key, Name.keySecret] : [])
            let plain = given.options.filter {
                !flagged.contains($0.name) && $0 != .init(Name.keyType, "shared")
            }
            let all =
                plain.map { "\($0.name)=\($0.value)" }
                + given.secrets.map(\.name).filter { !flagged.contains($0) }
            options = all.isEmpty ? nil : all
        }
    }

    public var verdict = CommandAnswer.Verdict.accepted
    public var lines: [String]
    /// The settings of the first repository; nil if backups are off.
    public var settings: Settings?
    public var second: Settings?
    /// Whether the command changed the settings; nil if it only displayed them.
    public var changed: Bool?

    private enum CodingKeys: String, CodingKey {
        case verdict
        case lines
        case changed
        case settings = "backup"
        case second = "second_backup"
    }

    public init(_ policy: BackupPolicy?, second: BackupPolicy? = nil, lines: [String]) {
        (settings, self.second, self.lines) = (policy.map(Settings.init), second.map(Settings.init), lines)
    }
}
