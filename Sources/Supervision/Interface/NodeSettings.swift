/// What a node is told about itself at start; all of it comes from the settings.
public struct NodeSettings: Hashable, Sendable {
    public var member: Member
    public var clusterName: String
    public var seeds: [PeerAddress]
    /// Nil: only ever join an existing cluster.
    public var bootstrapExpect: Int?
    public var primaryRegion: String
    /// `primaryRegion`, if it was set explicitly. After bootstrap a differing value is shown, not acted on.
    public var wantedRegion: String?
    public var lease: Duration
    public var heartbeat: Duration?
    /// The shared settings of a cluster that this node bootstraps. Afterwards the document's apply.
    public var initial = SettingsChange()
    public var coldStartWait: Duration
    public var stopTimeout: Duration
    /// How long a switchover lets open sessions finish their work.
    public var drainTimeout = Duration.zero
    /// How long a member may be silent before this node, as leader, removes it; nil is for ever.
    public var deadMemberRemoval: Duration?
    /// Whether a hung primary fails over though the newest writes may be lost (mode `off`).
    public var hangFailover = false
    /// A silence this long counts as a hang rather than as a busy machine.
    public var hangTimeout = HealthReport.timeout
    /// Whether one member of each other region streams from the primary, and the rest of that region from
    /// that member.
    public var cascadesByRegion = true
    /// Whether clones and removed WAL may come from the backup repository.
    public var usesRepository = true
    /// A clone comes from there however small it is.
    public var prefersRepository = false
    /// Used only to bootstrap a cluster. Afterwards the document's credentials apply.
    public var credentials: Credentials
    public var agentVersion: String
    /// How long the primary waits for silent synchronous standbys before it goes on without them.
    public var syncDrop = Duration.seconds(3)
    /// Regions besides the primary's whose standbys may be synchronous too.
    public var synchronousRegions: [String] = []
    /// The major version of the Postgres that is installed here; nil for a witness.
    public var postgresMajor: Int?
    /// Why the installed Postgres must not lead in a quorum mode; nil when it may.
    public var unfitForQuorum: String?
    /// With a shorter lease the guard can't keep its watchdog fed; nil without one.
    public var leastLease: Duration?
    /// What the check `settings` has found.
    public var faults: [ReadinessFault] = []
    /// Why that check could not be made.
    public var unproven: String?
    /// `hook_command`.
    public var hook: String?
    /// How much later this member replays WAL as a standby.
    public var replayDelay: Duration?
    /// 256 random bits in hexadecimal: the cluster's key, if this node is the first to need one.
    public var freshKey = ""
    /// How many timeline numbers a promotion of the site leaves out when this node leads it. The daemon draws
    /// it at random, so that two sites are unlikely to take the same number.
    public var timelineGap: Timeline = 10
    /// A cluster that this node bootstraps follows it, and a standby cluster that it leads takes it over.
    public var source: SourceLogin?
    /// The operator's password in `credentials` is not a random one.
    public var namesOperatorPassword = false
    /// The access rules of adopted data, with which a cluster that this node bootstraps begins.
    public var adoptedAccess: AccessPolicy?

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
