public import Platform
public import Supervision

/// A snapshot of the agent's state, from which the HTTP server answers health checks and status requests. The
/// agent's control thread publishes a new snapshot whenever it has handled an event.
///
/// The snapshot's claims have expiry times, because a control thread that hangs cannot withdraw them. A hung
/// agent therefore stops being reported as writable as soon as its lease, the primary's time-limited
/// permission to accept writes, expires.
public struct AgentStateSnapshot: Sendable {
    /// The time until which this node may be reported as the writable primary. It takes into account the
    /// lease, whether Postgres accepts writes, and the last test write. It is `.distantPast` on any other
    /// node.
    public var writableUntil = Deadline.distantPast
    /// The time until which this snapshot is valid. If no newer one is published by then, the agent is
    /// considered hung.
    public var validUntil = Deadline.distantPast
    public var state = MemberState.starting
    public var role = MemberRole.none
    /// The word `streaming` while this standby streams WAL; otherwise nil. Patroni's other value, `in archive
    /// recovery`, never occurs, because Matriarch's standbys have no `restore_command`.
    public var replicationState: String?
    /// The number of bytes by which this node's WAL replay is behind the primary; nil if that is unknown.
    public var lagBytes: UInt64?
    /// The number of bytes by which the WAL that this node has received is behind the primary; nil if that is
    /// unknown.
    public var receivedLagBytes: UInt64?
    /// The largest lag, in bytes, with which a standby still passes `/readiness`. It is the value of
    /// `maximum_lag_on_failover`.
    public var readyLagBytes: UInt64 = 16 << 20
    /// Whether this standby is being promoted. Load balancers must then treat it as neither a standby nor the
    /// primary.
    public var isTakingOver = false
    /// Whether load balancers should send reads to other standbys, because this standby cannot serve reads or
    /// is not ready.
    public var yieldsReads = false
    public var copy = SyncStandbyRole.uncounted
    /// The tags of this node, from its setting `tags`.
    public var tags: [String] = []
    public var checks = HealthChecks()
    /// The time at which this primary's lease expires unless a majority of the voters renews it. It is
    /// `.distantPast` on any other node.
    public var leaseUntil = Deadline.distantPast
    /// The full duration of a lease (`lease_duration`), in seconds.
    public var leaseSeconds = 5.0
    public var probes: UnansweredProbeSeconds?
    public var takeovers = TakeoverMetrics()
    public var renewalGaps: Histogram?
    public var proxy: ProxyMetricValues?
    /// The progress of the clone or rewind that is running on this node, in bytes; nil if none is running.
    public var copied: (bytes: UInt64, total: UInt64)?
    /// Computes the response to `/explain` on demand. It is nil until the agent has published its first
    /// snapshot.
    public var explain: (@Sendable () -> ClusterExplanation)?
    /// Computes the cluster-wide settings for `/config` on demand. The function returns nil while this node
    /// is not in a cluster.
    public var config: @Sendable () -> PatroniConfig? = { nil }
    /// The latest sample of Postgres' statistics; nil while Postgres cannot be queried.
    public var statistics: PostgresStatistics?
    /// The most recent events that this node has recorded, oldest first.
    public var events: [any DisplayableEvent] = []
    /// Computes on demand the recent events of all members, as far as this node has received them. The events
    /// of one failover or switchover are combined into a single event.
    public var clusterEvents: @Sendable () -> [any DisplayableEvent] = { [] }
    /// Called whenever the status page is requested, so that the agent fetches the other members' events.
    public var onPageRequest: (@Sendable () -> Void)?
    /// The HTTP port that is used in links to other members. All members are assumed to use the same port.
    public var port: UInt16 = 5500
    /// A human-readable explanation of the node's current state, which is included in the body of each health
    /// check; nil if there is none.
    public var reason: String?
    public var status: StatusReport
    /// The time until which `status.writable`, which says that the cluster has a writable primary, may still
    /// be reported as true.
    public var statusWritableUntil = Deadline.distantPast

    /// How long the agent's two health probes have gone without an answer, in seconds. One probe opens a
    /// session to the local Postgres, and the other checks the disk.
    public struct UnansweredProbeSeconds: Sendable {
        public var session: Double
        public var disk: Double

        public init(session: Double, disk: Double) {
            self.session = session
            self.disk = disk
        }
    }

    /// The statistics of this node's proxy: its current numbers of sessions, and its counters since it
    /// started.
    public struct ProxyMetricValues: Sendable {
        public var sessions: Int
        public var held: Int
        public var accepted: UInt64
        public var cut: UInt64
        public var refused: [(reason: String, count: UInt64)]
        public var bytesToServer: UInt64
        public var bytesToClient: UInt64
        public var kept = 0
        public var moved: UInt64 = 0
        public var ended: [(reason: String, count: UInt64)] = []

        public init(
            sessions: Int, held: Int, accepted: UInt64, cut: UInt64,
            refused: [(reason: String, count: UInt64)], bytesToServer: UInt64, bytesToClient: UInt64
        ) {
            self.sessions = sessions
            self.held = held
            self.accepted = accepted
            self.cut = cut
            self.refused = refused
            self.bytesToServer = bytesToServer
            self.bytesToClient = bytesToClient
        }
    }

    /// This standby's part in synchronous replication.
    public enum SyncStandbyRole: Sendable {
        /// Commits never wait for this standby.
        case uncounted
        /// This standby is one of several that commits wait for. A given commit may have been confirmed by
        /// the others only.
        case counted
        /// Every commit waits for this standby before it is acknowledged.
        case required
    }

    /// Creates a snapshot for a node whose state is not known yet. The snapshot is already expired, so all
    /// health checks fail.
    public init(status: StatusReport) { self.status = status }

    /// The message that is shown when the agent has stopped publishing snapshots.
    static let silence = "the agent is not responding, so its status is out of date"

    public func isWritable(at now: Instant) -> Bool { isValid(at: now) && now < writableUntil }
    public func isValid(at now: Instant) -> Bool { now < validUntil }

    /// Whether the local Postgres is running and responding.
    var isRunning: Bool { !role.isWithoutData && Self.isRunning(state, role) }

    /// Returns whether a member with this state and role counts as running Postgres. A fenced or joining
    /// member counts only if its Postgres is a standby.
    static func isRunning(_ state: MemberState, _ role: MemberRole) -> Bool {
        switch state {
        case .started: true
        case .fenced, .joining: role == .replica
        case .starting, .cloning, .rewinding, .stopped, .failed, .unreachable: false
        }
    }

    /// This node's own entry in the list of members in `status`; nil if the node is not listed.
    var own: StatusReport.MemberStatus? { status.members.first { $0.name == status.node } }
}
