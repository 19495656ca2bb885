/// The local configuration that `Node`, the agent's decision logic, receives when the agent starts. The
/// values are derived from the agent's settings.
public struct NodeSettings: Hashable, Sendable {
    public var member: Member
    public var clusterName: String
    public var seeds: [PeerAddress]
    /// The number of nodes that must find each other to bootstrap a new cluster. If it is nil, this node only
    /// ever joins an existing cluster.
    public var bootstrapExpect: Int?
    public var primaryRegion: String
    /// The value of `primaryRegion` if the operator set it explicitly; otherwise nil. After the bootstrap, a
    /// value that differs from the cluster's primary region is only reported, and has no effect.
    public var wantedRegion: String?
    public var lease: Duration
    public var heartbeat: Duration?
    /// The initial cluster-wide settings, if this node bootstraps a cluster. After the bootstrap, the
    /// settings in the replicated cluster state apply instead.
    public var initial = SettingsChange()
    public var coldStartWait: Duration
    public var stopTimeout: Duration
    /// How long a switchover lets open sessions finish their work.
    public var drainTimeout = Duration.zero
    /// How long a member may be unreachable before this node, as Raft leader, removes it from the cluster.
    /// Nil means that no member is removed automatically.
    public var deadMemberRemoval: Duration?
    /// Whether a hung primary causes a failover even with asynchronous replication (`synchronous_mode` is
    /// `off`), where the newest writes may be lost.
    public var hangFailover = false
    /// How long a health probe may go unanswered before Postgres or its disk counts as hung, and not just as
    /// busy.
    public var hangTimeout = HealthReport.timeout
    /// Whether replication cascades by region. If so, in each region other than the primary's, one member
    /// streams from the primary, and the other members stream from that member.
    public var cascadesByRegion = true
    /// Whether this member may use the backup repository for clones, and for WAL that the primary has already
    /// removed.
    public var usesRepository = true
    /// Whether a clone is restored from the backup repository even if the database is small.
    public var prefersRepository = false
    /// The roles and passwords of a cluster that this node bootstraps. After the bootstrap, the credentials
    /// in the replicated cluster state apply instead.
    public var credentials: Credentials
    public var agentVersion: String
    /// How long the primary waits for unresponsive synchronous standbys before it continues without them.
    public var syncDrop = Duration.seconds(3)
    /// The regions, other than the primary's region, whose standbys may also be synchronous standbys.
    public var synchronousRegions: [String] = []
    /// The major version of the Postgres that is installed on this node. It is nil on a witness.
    public var postgresMajor: Int?
    /// The reason why the installed Postgres must not be the primary with synchronous replication (`quorum`
    /// or `quorum_strict`). It is nil if there is no such reason.
    public var unfitForQuorum: String?
    /// The shortest lease with which the guard process can still reset its watchdog in time. It is nil if the
    /// guard uses no watchdog.
    public var leastLease: Duration?
    /// The faults that the readiness check `settings` has found in the agent's configuration.
    public var faults: [ReadinessFault] = []
    /// The first error with which the agent would fail at its next start. It is nil if none is known.
    public var startFailure: String?
    /// The reason why the readiness check `settings` could not be performed. It is nil if the check ran.
    public var unproven: String?
    /// The value of the setting `hook_command`. It is nil if no hook is configured.
    public var hook: String?
    /// The delay with which this member replays WAL as a standby. It is nil if the member is not a delayed
    /// standby.
    public var replayDelay: Duration?
    /// 256 random bits in hexadecimal. They become the cluster's key if this node is the first to need such a
    /// key.
    public var freshKey = ""
    /// How many timeline IDs are skipped when this node, as Raft leader, promotes a standby cluster. The
    /// daemon chooses the number at random, so that two sites are unlikely to use the same timeline ID.
    public var timelineGap: Timeline = 10
    /// The external server from the setting `standby_source`, or nil if it is not set. A cluster that this
    /// node bootstraps replicates from that server. If this node is the Raft leader of a standby cluster, the
    /// cluster adopts this value.
    public var source: SourceConnectionSettings?
    /// Whether the operator's password in `credentials` was configured, and not generated at random.
    public var namesOperatorPassword = false
    /// The pg_hba rules found in an existing data directory that this node adopts. A cluster that this node
    /// bootstraps starts with these rules.
    public var adoptedAccess: AccessPolicy?
    /// The cluster-wide settings that an operator has changed, according to this node's event journal.
    public var changedSettings: [SharedSetting] = []

    public init(
        member: Member, clusterName: String, seeds: [PeerAddress], bootstrapExpect: Int?,
        primaryRegion: String,
        lease: Duration, heartbeat: Duration?, maximumLagOnFailover: UInt64, coldStartWait: Duration,
        stopTimeout: Duration, credentials: Credentials, agentVersion: String
    ) {
        self.member = member
        self.clusterName = clusterName
        self.seeds = seeds
        self.bootstrapExpect = bootstrapExpect
        self.primaryRegion = primaryRegion
        self.lease = lease
        self.heartbeat = heartbeat
        initial.maximumLagOnFailover = maximumLagOnFailover
        self.coldStartWait = coldStartWait
        self.stopTimeout = stopTimeout
        self.credentials = credentials
        self.agentVersion = agentVersion
    }
}
