public import Consensus

/// The replicated state of the cluster: everything that all members must agree on (protocol: The document).
///
/// Actions on Postgres derive from a *committed* document only. The document is read at every step and is
/// part of most values, so its content is copy-on-write.
public struct ClusterDocument: RegisterDocument {
    /// Add a new field here, not to a nested type: an older version keeps unknown fields at this level only.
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
        var durability: Durability
        var maximumLagOnFailover: UInt64
        var primary: PrimaryRecord?
        var lineages: [Lineage]
        var maximumTimeline: Timeline
        var switchover: SwitchoverIntent?
        var loan: VoteLoan?
        var pause: Pause?
        var credentials: Credentials
        /// Nil until the first override.
        var overrides: [Override]?
        /// Nil until the first relay is chosen.
        var relays: [MemberID]?
        /// Nil while no Postgres setting is shared.
        var postgresSettings: [PostgresSetting]?
        var wantedLeaseMilliseconds: Int64?
        /// Nil while no key is revoked.
        var revokedKeys: [RevokedKey]?
        var security: Security?
        var accessPassage: AccessPassage?
        /// Nil while every member's proxy is known to take the path that the access rules need.
        var unaliased: [MemberID]?
        var backup: BackupPolicy?
        var backupRecord: BackupRecord?
        var backupVerification: BackupVerification?
        var secondBackups: Backups?
        /// Nil while no standby streams from the member that its tag names.
        var cascades: [Cascade]?
        /// Nil while no command waits for its time.
        var scheduled: [ScheduledCommand]?
        /// Nil until an operator releases the cluster.
        var isReleased: Bool?
        /// Nil while `tuning` is off.
        var isTuned: Bool?
        var diskReadOnlyAt: Int?
        var fullDisk: FullDisk?
        var upgrade: MajorUpgrade?
        /// Nil in a cluster that was created before release 0.4.
        var hasPeerOperator: Bool?
        /// Nil while `proxy_sessions` is close.
        var keepsSessions: Bool?
        var source: StandbySource?
        var formerSource: [SourceLogin.Host]?
        var formerSourceRole: String?
        var demotion: SourceLogin?
        var sourceSince: Term?
        var sourceReplacements: Int?
        var partner: SourceLogin?
        /// Nil unless the cluster has been a standby cluster.
        var keepsOperatorPassword: Bool?
        /// Nil is the default, and 0 is off.
        var maximumReplayMilliseconds: Int64?
        /// Nil while `lease_expiry` is stop.
        var suspendsPrimary: Bool?
        /// Nil while `proxy_tls` is passthrough.
        var terminatesTLS: Bool?

        static func knows(_ field: String) -> Bool { Content.CodingKeys(stringValue: field) != nil }
    }

    /// `maximum_replay_time` of a document that has none.
    private static let usualReplayTime = Duration.seconds(60)

    /// Always one element. An array gives copy-on-write, and its `==` checks for shared storage first.
    private var cell: [Content]
    /// Kept outside `Content`, because this version never reads these fields.
    private var unknown = UnknownFields()

    public var clusterID: String {
        get { cell[0].clusterID }
        set { cell[0].clusterID = newValue }
    }
    public var clusterName: String {
        get { cell[0].clusterName }
        set { cell[0].clusterName = newValue }
    }
    /// Counts the times that an operator forced a new quorum.
    public var generation: Int {
        get { cell[0].generation }
        set { cell[0].generation = newValue }
    }
    /// The system identifier of the database; nil until the bootstrap has created the database.
    public var systemIdentifier: UInt64? {
        get { cell[0].systemIdentifier }
        set { cell[0].systemIdentifier = newValue }
    }
    public var founding: BootstrapAttempt? {
        get { cell[0].founding }
        set { cell[0].founding = newValue }
    }
    /// Sorted by id.
    public var members: [Member] {
        get { cell[0].members }
        set { cell[0].members = newValue }
    }
    /// Removed members, the newest last. A removed member that comes back is told of its removal.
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
    public var durability: Durability {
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
    /// Oldest first; at least the newest 64.
    public var lineages: [Lineage] {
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
    /// A vote that was lent for a switchover, until the target keeps or returns it.
    public var loan: VoteLoan? {
        get { cell[0].loan }
        set { cell[0].loan = newValue }
    }
    public var pause: Pause? {
        get { cell[0].pause }
        set { cell[0].pause = newValue }
    }
    public var credentials: Credentials {
        get { cell[0].credentials }
        set { cell[0].credentials = newValue }
    }
    /// Each time that an operator accepted a possible loss of data, the newest last.
    public var overrides: [Override] {
        get { cell[0].overrides ?? [] }
        set { cell[0].overrides = newValue }
    }

    /// The cascading standbys, sorted; at most one per region. Each streams from the primary and passes the
    /// WAL on within its region.
    public var relays: [MemberID] {
        get { cell[0].relays ?? [] }
        set { cell[0].relays = newValue }
    }

    /// The lease duration that an operator asked for; nil once it is in force.
    public var wantedLeaseMilliseconds: Int64? {
        get { cell[0].wantedLeaseMilliseconds }
        set { cell[0].wantedLeaseMilliseconds = newValue }
    }
    /// The newest last.
    var revokedKeys: [RevokedKey] {
        get { cell[0].revokedKeys ?? [] }
        set { cell[0].revokedKeys = newValue.isEmpty ? nil : newValue }
    }
    /// The Postgres settings that all members share, sorted by name.
    public var postgresSettings: [PostgresSetting] {
        get { cell[0].postgresSettings ?? [] }
        set { cell[0].postgresSettings = newValue.isEmpty ? nil : newValue }
    }
    /// Nil in a cluster that release 0.2 began, until its operator turns something on.
    public var security: Security? {
        get { cell[0].security }
        set { cell[0].security = newValue }
    }
    /// As it is stored; `passage` has it only while it holds.
    var accessPassage: AccessPassage? {
        get { cell[0].accessPassage }
        set { cell[0].accessPassage = newValue }
    }
    /// The members whose proxies may still bring clients from the member's own address.
    var unaliased: [MemberID] {
        get { cell[0].unaliased ?? [] }
        set { cell[0].unaliased = newValue.isEmpty ? nil : newValue }
    }
    /// Nil until an operator sets backups up.
    public var backup: BackupPolicy? {
        get { cell[0].backup }
        set { cell[0].backup = newValue }
    }
    public var backupRecord: BackupRecord? {
        get { cell[0].backupRecord }
        set { cell[0].backupRecord = newValue }
    }
    public var backupVerification: BackupVerification? {
        get { cell[0].backupVerification }
        set { cell[0].backupVerification = newValue }
    }
    /// As it is stored; `backups(_:)` has it only beside a first repository.
    var secondBackups: Backups? {
        get { cell[0].secondBackups }
        set { cell[0].secondBackups = newValue }
    }
    var cascades: [Cascade] {
        get { cell[0].cascades ?? [] }
        set { cell[0].cascades = newValue.isEmpty ? nil : newValue }
    }
    /// The earliest first.
    public var scheduled: [ScheduledCommand] {
        get { cell[0].scheduled ?? [] }
        set { cell[0].scheduled = newValue.isEmpty ? nil : newValue }
    }
    /// The cluster has ended, and `primary` names the member that stays the primary (protocol: Leaving).
    public var isReleased: Bool {
        get { cell[0].isReleased ?? false }
        set { cell[0].isReleased = newValue ? true : nil }
    }
    /// Each member fits Postgres' settings to its machine.
    public var isTuned: Bool {
        get { cell[0].isTuned ?? false }
        set { cell[0].isTuned = newValue ? true : nil }
    }
    /// While no access rules are set, the operator's role logs in over the Unix socket by peer.
    public var hasPeerOperator: Bool {
        get { cell[0].hasPeerOperator ?? false }
        set { cell[0].hasPeerOperator = newValue ? true : nil }
    }
    /// The proxies move their sessions to the next primary at a switchover.
    public var keepsSessions: Bool {
        get { cell[0].keepsSessions ?? false }
        set { cell[0].keepsSessions = newValue ? true : nil }
    }
    /// The proxies terminate the TLS of their clients.
    public var terminatesTLS: Bool {
        get { cell[0].terminatesTLS ?? false }
        set { cell[0].terminatesTLS = newValue ? true : nil }
    }
    /// Set in a standby cluster, until its first primary is open.
    public var source: StandbySource? {
        get { cell[0].source }
        set { cell[0].source = newValue }
    }
    /// The hosts that `standby_source` has named ever since the cluster was promoted.
    var formerSource: [SourceLogin.Host]? {
        get { cell[0].formerSource }
        set { cell[0].formerSource = newValue }
    }
    /// The role as which the cluster followed them. That site may be rewound as this role.
    var formerSourceRole: String? {
        get { cell[0].formerSourceRole }
        set { cell[0].formerSourceRole = newValue }
    }
    /// No primary may open. This becomes `source` once the other site is promoted.
    public var demotion: SourceLogin? {
        get { cell[0].demotion }
        set { cell[0].demotion = newValue }
    }
    /// The term in which a demotion last became `source`. No freeze of an earlier term holds any more.
    var sourceSince: Term? {
        get { cell[0].sourceSince }
        set { cell[0].sourceSince = newValue }
    }
    /// Counts the times that an operator gave the cluster's data up for a source with another history.
    var sourceReplacements: Int {
        get { cell[0].sourceReplacements ?? 0 }
        set { cell[0].sourceReplacements = newValue }
    }
    /// How to log in at the site that this cluster followed, or was to follow, before its promotion.
    var partner: SourceLogin? {
        get { cell[0].partner }
        set { cell[0].partner = newValue }
    }
    /// The operator's role keeps the password that it had at the source, until a rotation.
    var keepsOperatorPassword: Bool {
        get { cell[0].keepsOperatorPassword ?? false }
        set { cell[0].keepsOperatorPassword = newValue ? true : nil }
    }
    /// Nil is off.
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
        set { cell[0].suspendsPrimary = newValue ? true : nil }
    }
    /// In per cent; nil is off.
    public var diskReadOnlyAt: Int? {
        get { cell[0].diskReadOnlyAt }
        set { cell[0].diskReadOnlyAt = newValue }
    }
    /// Set while applications' writes are refused for lack of disk space.
    public var fullDisk: FullDisk? {
        get { cell[0].fullDisk }
        set { cell[0].fullDisk = newValue }
    }
    /// Nil until the first major upgrade begins.
    public var upgrade: MajorUpgrade? {
        get { cell[0].upgrade }
        set { cell[0].upgrade = newValue }
    }

    public var lease: Duration { .milliseconds(leaseMilliseconds) }
    public var recipients: [MemberID] { members.map(\.id) }
    public var primaryMember: MemberID? { primary?.member }
    public func instance(of member: MemberID) -> Instance? { self.member(member)?.instance }
    public func member(_ id: MemberID) -> Member? { cell[0].members.first { $0.id == id } }

    public init(
        clusterID: String, clusterName: String, members: [Member], voters: Voters, primaryRegion: String,
        lease: Duration, maximumLagOnFailover: UInt64, credentials: Credentials,
        synchronousMode: Durability.Mode = .off
    ) {
        cell = [
            Content(
                clusterID: clusterID, clusterName: clusterName, generation: 1,
                members: members.sorted { $0.id < $1.id }, removed: [], voters: voters,
                primaryRegion: primaryRegion, leaseMilliseconds: lease.milliseconds,
                durability: Durability(mode: synchronousMode, current: .init([])),
                maximumLagOnFailover: maximumLagOnFailover, lineages: [], maximumTimeline: 0,
                credentials: credentials)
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

/// One member's attempt to create the first database. A later attempt recognizes leftovers by this record.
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
    /// The term in which this primary writes.
    public var epoch: Term
    /// The timeline of this primary's lineage.
    public var timeline: Timeline
}

/// A request for a switchover. It is committed before the first step, so that every member can report it.
public struct SwitchoverIntent: Hashable, Codable, Sendable {
    public var target: MemberID
    public var from: MemberID
    /// The term in which the switchover began. The intent is void in later terms.
    public var term: Term
    /// What asked for the switchover, such as `command`, `signal` or `stop`.
    public var reason: String
}

/// A vote lent to a switchover's target that had none. The former voters are kept in case the target does not
/// take over (protocol: Switchover to a member without a vote).
public struct VoteLoan: Hashable, Codable, Sendable {
    public var target: MemberID
    public var before: [MemberID]
    /// The former primary region, when the leadership moves to another region (protocol: Region move).
    public var region: String?
}
