public import Consensus

/// The replicated state of the cluster: everything that all members must agree on (protocol: The document).
///
/// Agents change Postgres only according to a *committed* document, which a majority of the voters has
/// stored. The document is read for every decision and is part of many values, so its content is
/// copy-on-write.
public struct ClusterDocument: RegisterDocument {
    /// The stored fields of the document. Add a new field here and not to a nested type, because an older
    /// release preserves unknown fields only at this top level.
    private struct Content: Hashable, Codable, Sendable {
        var clusterID: String
        var clusterName: String
        var generation: Int
        var systemIdentifier: UInt64?
        var founding: BootstrapAttempt?
        var members: [Member]
        var removed: [RemovedMember]
        var voters: Voters
        var primaryRegion: String
        var leaseMilliseconds: Int64
        var durability: SyncQuorum
        var maximumLagOnFailover: UInt64
        var primary: PrimaryRecord?
        var lineages: [TimelineRecord]
        var maximumTimeline: Timeline
        var switchover: SwitchoverIntent?
        var loan: VoteLoan?
        var pause: FailoverPause?
        var credentials: Credentials
        /// The times that an operator accepted a possible loss of data. It is nil until the first time.
        var overrides: [OperatorOverride]?
        /// The cascading standbys of the regions. It is nil until the first cascading standby is chosen.
        var relays: [MemberID]?
        /// The Postgres settings that all members share. It is nil while there are none.
        var postgresSettings: [PostgresSetting]?
        var wantedLeaseMilliseconds: Int64?
        /// The revoked certificate keys of removed members. It is nil while there are none.
        var revokedKeys: [RevokedKey]?
        var security: SecurityConfiguration?
        var accessPassage: AccessRuleTransition?
        /// The members whose proxies may not yet use the source addresses that the access rules need. It is
        /// nil while there are none.
        var unaliased: [MemberID]?
        var backup: BackupPolicy?
        var backupRecord: RepositorySummary?
        var backupVerification: BackupVerification?
        var secondBackups: RepositoryState?
        /// The standbys that stream from the member in their `replicatefrom` tag, or nil if there are none.
        var cascades: [CascadeAssignment]?
        /// The commands that are scheduled for a later time. It is nil while there are none.
        var scheduled: [ScheduledCommand]?
        /// Whether an operator has ended Matriarch's management of the cluster. Nil means false.
        var isReleased: Bool?
        /// Whether the setting `tuning` is on. Nil means off.
        var isTuned: Bool?
        var diskReadOnlyAt: Int?
        var fullDisk: FullDisk?
        var upgrade: MajorUpgrade?
        /// See `ClusterDocument.hasPeerOperator`. It is nil in a cluster created before release 0.4.
        var hasPeerOperator: Bool?
        /// Whether the setting `proxy_sessions` is `keep`. Nil means `close`.
        var keepsSessions: Bool?
        var source: StandbySource?
        var formerSource: [SourceConnectionSettings.Host]?
        var formerSourceRole: String?
        var demotion: SourceConnectionSettings?
        var sourceSince: Term?
        var sourceReplacements: Int?
        var partner: SourceConnectionSettings?
        var isCopy: Bool?
        var followers: [String]?
        var successorSite: String?
        /// See `ClusterDocument.keepsOperatorPassword`. It is nil unless the cluster has been a standby
        /// cluster.
        var keepsOperatorPassword: Bool?
        /// The setting `maximum_replay_time` in milliseconds. Nil means the default, and 0 means off.
        var maximumReplayMilliseconds: Int64?
        /// Whether the setting `lease_expiry` is `suspend`. Until the migration, nil acts as `stop`.
        var suspendsPrimary: Bool?
        /// Whether the proxies terminate TLS. Until the migration, nil acts as `passthrough`.
        var terminatesTLS: Bool?
        /// It is nil until an agent of release 0.7 has promoted a member.
        var timelineNaming: TimelineNaming?
        /// The Raft term of the last promotion of a member whose WAL was reset. It is nil if there was none.
        var walResetEpoch: Term?
        /// See `ClusterDocument.schema`.
        var schema: Int?

        static func knows(_ field: String) -> Bool { Content.CodingKeys(stringValue: field) != nil }
    }

    /// The default of `maximum_replay_time`, which applies if the document stores no value.
    private static let usualReplayTime = Duration.seconds(60)

    /// The content, in an array that always has exactly one element. An array provides copy-on-write, and its
    /// `==` is fast when both sides share their storage.
    private var cell: [Content]
    /// The fields that a newer release has added. They are outside `Content`, because this release only
    /// passes them on.
    private var unknown = UnknownFields()

    public var clusterID: String {
        get { cell[0].clusterID }
        set { cell[0].clusterID = newValue }
    }
    public var clusterName: String {
        get { cell[0].clusterName }
        set { cell[0].clusterName = newValue }
    }
    /// A number that starts at 1 and increases each time that an operator forces a new quorum.
    public var generation: Int {
        get { cell[0].generation }
        set { cell[0].generation = newValue }
    }
    /// The Postgres system identifier of the data. It is nil until the bootstrap has created the database.
    public var systemIdentifier: UInt64? {
        get { cell[0].systemIdentifier }
        set { cell[0].systemIdentifier = newValue }
    }
    public var founding: BootstrapAttempt? {
        get { cell[0].founding }
        set { cell[0].founding = newValue }
    }
    /// The members of the cluster, sorted by `id`.
    public var members: [Member] {
        get { cell[0].members }
        set { cell[0].members = newValue }
    }
    /// The members that were removed, the newest last. The list lets the cluster notify a removed member that
    /// reconnects of its removal.
    public internal(set) var removed: [RemovedMember] {
        get { cell[0].removed }
        set { cell[0].removed = newValue }
    }
    public var voters: Voters {
        get { cell[0].voters }
        set { cell[0].voters = newValue }
    }
    public var primaryRegion: String {
        get { cell[0].primaryRegion }
        set { cell[0].primaryRegion = newValue }
    }
    public var leaseMilliseconds: Int64 {
        get { cell[0].leaseMilliseconds }
        set { cell[0].leaseMilliseconds = newValue }
    }
    public var durability: SyncQuorum {
        get { cell[0].durability }
        set { cell[0].durability = newValue }
    }
    public var maximumLagOnFailover: UInt64 {
        get { cell[0].maximumLagOnFailover }
        set { cell[0].maximumLagOnFailover = newValue }
    }
    public var primary: PrimaryRecord? {
        get { cell[0].primary }
        set { cell[0].primary = newValue }
    }
    /// The records of past promotions and their timelines, oldest first. At least the newest 64 are kept.
    public var lineages: [TimelineRecord] {
        get { cell[0].lineages }
        set { cell[0].lineages = newValue }
    }
    public var maximumTimeline: Timeline {
        get { cell[0].maximumTimeline }
        set { cell[0].maximumTimeline = newValue }
    }
    public var switchover: SwitchoverIntent? {
        get { cell[0].switchover }
        set { cell[0].switchover = newValue }
    }
    /// The vote that was moved to a non-voter so that it can be the target of a switchover. It is nil again
    /// once the target has kept the vote or returned it.
    public var loan: VoteLoan? {
        get { cell[0].loan }
        set { cell[0].loan = newValue }
    }
    public var pause: FailoverPause? {
        get { cell[0].pause }
        set { cell[0].pause = newValue }
    }
    public var credentials: Credentials {
        get { cell[0].credentials }
        set { cell[0].credentials = newValue }
    }
    /// A record of each time that an operator accepted a possible loss of data, the newest last.
    public var overrides: [OperatorOverride] {
        get { cell[0].overrides ?? [] }
        set { cell[0].overrides = newValue }
    }

    /// The cascading standbys, sorted; at most one per region. Each streams from the primary and passes the
    /// WAL on within its region.
    public var relays: [MemberID] {
        get { cell[0].relays ?? [] }
        set { cell[0].relays = newValue }
    }

    /// The lease duration that an operator has requested, in milliseconds. It is nil once that duration is in
    /// force.
    public var wantedLeaseMilliseconds: Int64? {
        get { cell[0].wantedLeaseMilliseconds }
        set { cell[0].wantedLeaseMilliseconds = newValue }
    }
    /// The revoked certificate keys of members that an operator has removed, the newest last.
    var revokedKeys: [RevokedKey] {
        get { cell[0].revokedKeys ?? [] }
        set { cell[0].revokedKeys = newValue.isEmpty ? nil : newValue }
    }
    /// The Postgres settings that all members share, sorted by name.
    public var postgresSettings: [PostgresSetting] {
        get { cell[0].postgresSettings ?? [] }
        set { cell[0].postgresSettings = newValue.isEmpty ? nil : newValue }
    }
    /// The cluster's access rules and keys. It is nil in a document of release 0.2, until the migration.
    public var security: SecurityConfiguration? {
        get { cell[0].security }
        set { cell[0].security = newValue }
    }
    /// The stored record of an unfinished change of the access rules. The record may be outdated; `passage`
    /// returns it only while it applies to the current revision of `security`.
    var accessPassage: AccessRuleTransition? {
        get { cell[0].accessPassage }
        set { cell[0].accessPassage = newValue }
    }
    /// The members whose proxies may still connect to Postgres from the member's own IP address, instead of
    /// from an alias address that represents the client's network. Postgres rejects clients from these
    /// members.
    var unaliased: [MemberID] {
        get { cell[0].unaliased ?? [] }
        set { cell[0].unaliased = newValue.isEmpty ? nil : newValue }
    }
    /// The backup configuration. It is nil until an operator sets up backups.
    public var backup: BackupPolicy? {
        get { cell[0].backup }
        set { cell[0].backup = newValue }
    }
    public var backupRecord: RepositorySummary? {
        get { cell[0].backupRecord }
        set { cell[0].backupRecord = newValue }
    }
    public var backupVerification: BackupVerification? {
        get { cell[0].backupVerification }
        set { cell[0].backupVerification = newValue }
    }
    /// The stored state of the second backup repository. `backups(_:)` returns this state only while a first
    /// repository is configured too.
    var secondBackups: RepositoryState? {
        get { cell[0].secondBackups }
        set { cell[0].secondBackups = newValue }
    }
    var cascades: [CascadeAssignment] {
        get { cell[0].cascades ?? [] }
        set { cell[0].cascades = newValue.isEmpty ? nil : newValue }
    }
    /// The switchovers and restarts that are scheduled for a later time, the earliest first.
    public var scheduled: [ScheduledCommand] {
        get { cell[0].scheduled ?? [] }
        set { cell[0].scheduled = newValue.isEmpty ? nil : newValue }
    }
    /// Whether an operator has ended Matriarch's management of the cluster. If so, `primary` names the member
    /// that remains the primary (protocol: Leaving).
    public var isReleased: Bool {
        get { cell[0].isReleased ?? false }
        set { cell[0].isReleased = newValue ? true : nil }
    }
    /// Whether each member adapts the settings of its Postgres to the size of its machine.
    public var isTuned: Bool {
        get { cell[0].isTuned ?? false }
        set { cell[0].isTuned = newValue ? true : nil }
    }
    /// Whether the operator's role logs in over the Unix socket by peer authentication, as long as no access
    /// rules are set.
    public var hasPeerOperator: Bool {
        get { cell[0].hasPeerOperator ?? false }
        set { cell[0].hasPeerOperator = newValue ? true : nil }
    }
    /// Whether the proxies keep client sessions open in a switchover and move them to the next primary.
    public var keepsSessions: Bool {
        get { cell[0].keepsSessions ?? false }
        set { cell[0].keepsSessions = newValue ? true : nil }
    }
    /// Whether the proxies terminate their clients' TLS connections, instead of passing TLS through.
    public var terminatesTLS: Bool {
        get { cell[0].terminatesTLS ?? false }
        set { cell[0].terminatesTLS = newValue }
    }
    /// The external cluster from which this standby cluster replicates. It is nil in an ordinary cluster, and
    /// becomes nil when the promotion of a standby cluster succeeds.
    public var source: StandbySource? {
        get { cell[0].source }
        set { cell[0].source = newValue }
    }
    /// The hosts that the setting `standby_source` has listed ever since this cluster was promoted. Such a
    /// leftover setting does not block writes.
    var formerSource: [SourceConnectionSettings.Host]? {
        get { cell[0].formerSource }
        set { cell[0].formerSource = newValue }
    }
    /// The Postgres role with which this cluster replicated from its source before it was promoted. The
    /// former source may use this role to run pg_rewind against this cluster.
    var formerSourceRole: String? {
        get { cell[0].formerSourceRole }
        set { cell[0].formerSourceRole = newValue }
    }
    /// The login for the other site while this cluster is being demoted to a standby cluster; otherwise nil.
    /// While it is set, no primary may accept writes. It moves to `source` once the other site is promoted.
    public var demotion: SourceConnectionSettings? {
        get { cell[0].demotion }
        set { cell[0].demotion = newValue }
    }
    /// The Raft term in which this cluster last became a standby cluster by a demotion. A freeze (a
    /// failover's order to stop receiving WAL) from an earlier term no longer applies.
    var sourceSince: Term? {
        get { cell[0].sourceSince }
        set { cell[0].sourceSince = newValue }
    }
    /// How many times an operator has discarded this cluster's data in order to replicate from a source with
    /// a different WAL history.
    var sourceReplacements: Int {
        get { cell[0].sourceReplacements ?? 0 }
        set { cell[0].sourceReplacements = newValue }
    }
    /// The login for the other site, from which this cluster replicated, or was about to replicate, before
    /// this cluster was promoted.
    var partner: SourceConnectionSettings? {
        get { cell[0].partner }
        set { cell[0].partner = newValue }
    }
    /// Whether this cluster was promoted for a test, so that its former source rightly accepts writes too.
    var isCopy: Bool {
        get { cell[0].isCopy ?? false }
        set { cell[0].isCopy = newValue ? true : nil }
    }
    /// The sorted slot names of the standby clusters that replicate from this cluster.
    public internal(set) var followers: [String] {
        get { cell[0].followers ?? [] }
        set { cell[0].followers = newValue.isEmpty ? nil : newValue }
    }
    /// The entry of `followers` that has been promoted. While it is set, no primary may accept writes.
    public internal(set) var successorSite: String? {
        get { cell[0].successorSite }
        set { cell[0].successorSite = newValue }
    }
    /// Whether the operator's role keeps the password that it had in the cluster from which this cluster was
    /// cloned as a standby cluster. A password rotation ends this.
    var keepsOperatorPassword: Bool {
        get { cell[0].keepsOperatorPassword ?? false }
        set { cell[0].keepsOperatorPassword = newValue ? true : nil }
    }
    /// The value of the setting `maximum_replay_time`. It is nil if the limit is turned off.
    public var maximumReplayTime: Duration? {
        get {
            let time = cell[0].maximumReplayMilliseconds.map { .milliseconds($0) } ?? Self.usualReplayTime
            return time == .zero ? nil : time
        }
        set {
            let isDefault = newValue == Self.usualReplayTime
            cell[0].maximumReplayMilliseconds = isDefault ? nil : newValue?.milliseconds ?? 0
        }
    }
    public var suspendsPrimary: Bool {
        get { cell[0].suspendsPrimary ?? false }
        set { cell[0].suspendsPrimary = newValue }
    }
    var timelineNaming: TimelineNaming? {
        get { cell[0].timelineNaming }
        set { cell[0].timelineNaming = newValue }
    }

    var walResetEpoch: Term? {
        get { cell[0].walResetEpoch }
        set { cell[0].walResetEpoch = newValue }
    }

    /// The number of the document's shape, which the rule `migrate-document` raises. It is 0 in a document
    /// that release 0.6 or an earlier one created.
    var schema: Int {
        get { cell[0].schema ?? 0 }
        set { cell[0].schema = newValue }
    }
    /// The settings for which the document stores no value, although their default has changed.
    var unstoredSettings: [SharedSetting] {
        (cell[0].suspendsPrimary == nil ? [.leaseExpiry] : [])
            + (cell[0].terminatesTLS == nil ? [.proxyTLS] : [])
    }

    /// The disk usage, in per cent, at which the cluster becomes read-only. It is nil if the limit is off.
    public var diskReadOnlyAt: Int? {
        get { cell[0].diskReadOnlyAt }
        set { cell[0].diskReadOnlyAt = newValue }
    }
    /// The record of a nearly full disk. It is nil unless applications' writes are refused for lack of space.
    public var fullDisk: FullDisk? {
        get { cell[0].fullDisk }
        set { cell[0].fullDisk = newValue }
    }
    /// The current or latest major upgrade of Postgres. It is nil until the first major upgrade begins.
    public var upgrade: MajorUpgrade? {
        get { cell[0].upgrade }
        set { cell[0].upgrade = newValue }
    }

    public var lease: Duration { .milliseconds(leaseMilliseconds) }
    public var recipients: [MemberID] { members.map(\.id) }
    public var primaryMember: MemberID? { primary?.member }
    public func instance(of member: MemberID) -> StateDirectoryID? { self.member(member)?.instance }
    public func member(_ id: MemberID) -> Member? { cell[0].members.first { $0.id == id } }

    public init(
        clusterID: String, clusterName: String, members: [Member], voters: Voters, primaryRegion: String,
        lease: Duration, maximumLagOnFailover: UInt64, credentials: Credentials,
        synchronousMode: SyncQuorum.Mode = .off
    ) {
        cell = [
            Content(
                clusterID: clusterID, clusterName: clusterName, generation: 1,
                members: members.sorted { $0.id < $1.id }, removed: [], voters: voters,
                primaryRegion: primaryRegion, leaseMilliseconds: lease.milliseconds,
                durability: SyncQuorum(mode: synchronousMode, current: .init([])),
                maximumLagOnFailover: maximumLagOnFailover, lineages: [], maximumTimeline: 0,
                credentials: credentials, schema: Self.currentSchema)
        ]
    }

    public init(from decoder: any Decoder) throws {
        cell = [try Content(from: decoder)]
        unknown = try UnknownFields(in: decoder, besides: Content.knows)
    }

    public func encode(to encoder: any Encoder) throws {
        try cell[0].encode(to: encoder)
        try unknown.encode(to: encoder)
    }
}

/// One member's attempt to create the cluster's first database. A later attempt uses this record to recognize
/// the files that an unfinished attempt left behind.
public struct BootstrapAttempt: Hashable, Codable, Sendable {
    public var attempt: Term
    public var member: MemberID

    public init(attempt: Term, member: MemberID) {
        self.attempt = attempt
        self.member = member
    }
}

/// The member that holds the primary role, or held it last.
public struct PrimaryRecord: Hashable, Codable, Sendable {
    public var member: MemberID
    /// The Raft term in which this member was allowed to accept writes as the primary.
    public var epoch: Term
    /// The timeline on which this primary writes WAL.
    public var timeline: Timeline
}

/// A request for a switchover. The request is committed to the document before the switchover begins, so that
/// every member can report it.
public struct SwitchoverIntent: Hashable, Codable, Sendable {
    public var target: MemberID
    public var from: MemberID
    /// The Raft term in which the switchover began. The request is void in later terms.
    public var term: Term
    /// The trigger of the switchover, such as `command`, `signal` or `stop`.
    public var reason: String
}

/// A vote that was moved to the target of a switchover, because only a voter can be the primary. The former
/// voters are recorded so that they can be restored if the target does not take over (protocol: Switchover to
/// a member without a vote).
public struct VoteLoan: Hashable, Codable, Sendable {
    public var target: MemberID
    public var before: [MemberID]
    /// The former primary region, if the switchover moves the primary to another region; otherwise nil
    /// (protocol: Region move).
    public var region: String?
}
