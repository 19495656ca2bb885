import Consensus

/// The connection settings with which a standby cluster reaches its source, the external primary that it
/// replicates from.
public struct SourceConnectionSettings: Hashable, Codable, Sendable {
    public struct Host: Hashable, Codable, Sendable, CustomStringConvertible {
        public var address: String
        public var port: Int

        public init(address: String, port: Int) { (self.address, self.port) = (address, port) }

        public var description: String {
            address.contains(":") ? "[\(address)]:\(port)" : "\(address):\(port)"
        }
    }

    public var hosts: [Host]
    public var role: String
    public var password: String
    /// Additional libpq connection parameters, by keyword.
    public var parameters: [String: String]

    public init(hosts: [Host], role: String, password: String, parameters: [String: String] = [:]) {
        (self.hosts, self.role, self.password, self.parameters) = (hosts, role, password, parameters)
    }
}

/// The record of a standby cluster's source in the cluster document, which is the state that all members
/// share (protocol: Standby clusters).
public struct StandbySource: Hashable, Codable, Sendable {
    public static let refusal =
        "a standby cluster accepts no writes, and neither does a demoted one. Run "
        + "`matriarch cluster promote` on it only if it is to take over and the other site no longer "
        + "accepts writes"
    public static let slotPrefix = "standby_"

    /// Returns the suffix of the name of the replication slot that the standby cluster with the identifier
    /// `id` keeps at its source.
    public static func slotSuffix(ofCluster id: String) -> String {
        Member.slotName(for: MemberID(""), prefix: "", distinctBy: MemberID(id))
    }

    public var login: SourceConnectionSettings
    /// The WAL position at which the cluster stopped following its source; nil until `matriarch cluster
    /// promote` is run. The member that becomes the first primary must have the WAL up to this position.
    public var end: WALPosition?
}

extension ClusterDocument {
    /// Whether this is a standby cluster whose promotion has not begun. In that state no member may be
    /// promoted, `primary` names the Raft leader with the epoch 0, and the recorded timeline history is the
    /// source's.
    public var followsSource: Bool { source.map { $0.end == nil } ?? false }

    /// Whether the cluster must not accept writes, because it follows a source, or was demoted and is waiting
    /// to follow one.
    public var refusesWrites: Bool { followsSource || demotion != nil }

    /// The name of the physical replication slot that this cluster's leader keeps at the source.
    var sourceSlot: String {
        Member.slotName(
            for: MemberID(clusterName), prefix: StandbySource.slotPrefix, distinctBy: MemberID(clusterID))
    }

    /// The credentials that the members use at present. The data of a standby cluster lacks the cluster's own
    /// roles until the promotion, so until then the members replicate with the source's role and password.
    var workingCredentials: Credentials {
        guard let login = source?.login else { return credentials }
        var borrowed = credentials
        (borrowed.replicationRole, borrowed.replicationPassword) = (login.role, login.password)
        return borrowed
    }

    /// Adopts the timeline history of the source `server` as the cluster's history, and records `leader` in
    /// place of a primary. `maximumTimeline` is never lowered, so that no timeline number is used twice, even
    /// after a demotion.
    mutating func adoptHistory(of server: SourceClusterStatus.SourceServer, by leader: MemberID) {
        let (timeline, used) = (server.position.timeline, maximumTimeline)
        beginHistory(on: timeline, after: server.forks, by: leader, 0)
        maximumTimeline = max(timeline, used)
        primary = PrimaryRecord(member: leader, epoch: 0, timeline: timeline)
    }

    func upstream(at host: SourceConnectionSettings.Host) -> Upstream? {
        source.map { upstream(at: host, as: $0.login) }
    }

    func upstream(at host: SourceConnectionSettings.Host, as login: SourceConnectionSettings) -> Upstream {
        var upstream = Upstream(
            member: MemberID("the source"), address: host.address, port: host.port,
            applicationName: login.parameters["application_name"] ?? sourceSlot, slot: sourceSlot,
            role: login.role, password: login.password, timeline: primary?.timeline ?? 0)
        upstream.usesSourceRole = true
        upstream.foreignParameters = login.parameters
        upstream.foreignParameters?["application_name"] = nil
        return upstream
    }
}

/// The parameters of one probe of the source's hosts. The probe's result is a `SourceClusterStatus`.
public struct SourceProbeRequest: Hashable, Codable, Sendable {
    /// The reason for a probe, which determines what the probe does besides querying the hosts.
    public enum Purpose: Hashable, Codable, Sendable {
        /// The leader of a standby cluster polls its source. The probe also maintains the cluster's slot at
        /// the source, and monitors the port of the source's primary.
        case following
        /// The cluster is about to be demoted, or was demoted and does not follow the other site yet.
        case demotion
        /// A promoted cluster looks only for a primary at its former source (the partner site).
        case partner
    }

    public var purpose = Purpose.following
    /// The hosts to query, each with its connection settings.
    public var hosts: [Upstream]
    /// The system identifier that the source is expected to have; nil until the first probe of a new standby
    /// cluster has found it.
    public var systemIdentifier: UInt64?
    /// The hosts that, according to the previous probe, do not have this cluster's replication slot.
    public var hostsWithoutSlot: [SourceConnectionSettings.Host] = []
    /// The position up to which the local WAL is compared with the WAL of the server that the probe finds.
    /// Nil skips the comparison.
    public var own: WALPosition?
    /// Whether the local Postgres is running as the primary, in which case its WAL continues past `own`.
    var isOwnWriting = false
    /// The `application_name` that tells a primary among the hosts that this cluster was promoted. The probe
    /// stays connected under that name for `noticeTime`.
    public var notice: String?

    /// Twice the interval at which an agent polls its Postgres.
    public static let noticeTime = Duration.seconds(2)
}

/// The result of one probe of the source's hosts (see `SourceProbeRequest`).
public struct SourceClusterStatus: Hashable, Codable, Sendable {
    /// A Postgres server of the source that answered the probe.
    public struct SourceServer: Hashable, Codable, Sendable {
        public var host: SourceConnectionSettings.Host
        public var systemIdentifier: UInt64
        public var position: WALPosition
        public var isPrimary: Bool
        /// The timeline switches that lead to the server's current timeline, oldest first.
        public var forks: [TimelineFork] = []
        /// The range from this member's PostgreSQL major version to the server's. Nil unless the server runs
        /// a later major version.
        public var upgrade: ClosedRange<Int>?

        public init(
            host: SourceConnectionSettings.Host, systemIdentifier: UInt64, position: WALPosition,
            isPrimary: Bool
        ) {
            (self.host, self.systemIdentifier) = (host, systemIdentifier)
            (self.position, self.isPrimary) = (position, isPrimary)
        }
    }

    /// The findings of a monitor that watches the TCP port of the source's primary continuously, in order to
    /// notice a restart between two probes.
    public struct PrimaryPortObservation: Hashable, Codable, Sendable {
        /// The number of times that the port monitor has logged in to a primary of the source.
        public var logins = 0
        /// The end of the primary's WAL at the port monitor's latest login; nil before the first login.
        public var primaryAt: WALPosition?
        /// Why the source's primary may have restarted since the latest login. It is nil if that primary has
        /// certainly not restarted.
        public var lapse: String? =
            "this cluster's current leader has not streamed from the source cluster's primary"

        public init() {}
    }

    public var port = PrimaryPortObservation()
    /// The primary among the source's hosts or, if there is none, the standby with the most WAL. Nil if no
    /// host answered.
    public var server: SourceServer?
    /// A standby of the source to stream from instead of `server`, because `server` has removed WAL that this
    /// member needs. Nil in the normal case.
    public var feeder: SourceConnectionSettings.Host?
    /// The hosts that are known not to have this cluster's replication slot.
    public var hostsWithoutSlot: [SourceConnectionSettings.Host] = []
    /// The settings, such as `max_connections`, for which the source's WAL requires a higher value than this
    /// member's configuration files have. Each entry has the required value.
    public var raisedLimits: [PostgresSetting] = []
    /// One error message for each host whose state is uncertain, so that the host may be running a primary. A
    /// host that refuses the connection is not listed, because no Postgres listens there.
    public var doubts: [String] = []
    /// The first entry of `doubts` whose cause is not just a server that is starting or stopping; nil if
    /// there is none. Such an entry means that the source may have accepted writes unnoticed.
    public var blindness: String?
    /// Whether every host of the partner site has rejected the login.
    public var isRejected = false
    /// The reason why this member can't clone `server` or stream from it; nil if no obstacle was found.
    public var failure: String?
    /// A description of how this machine's C library differs from the source's; nil if no difference was
    /// found.
    public var mismatch: String?
    /// The end of the local WAL, read before the hosts were queried. Nil unless the local Postgres is a
    /// standby that follows the source.
    public var own: WALPosition?
    /// The timeline switches that lead to the timeline of `own`.
    public var ownForks: [TimelineFork] = []
    /// The end of the local WAL, if its last record is a shutdown checkpoint and no host of the source is a
    /// primary. Otherwise nil.
    public var shutdown: WALPosition?
    /// The time in the shutdown checkpoint record at `shutdown`, by the source's clock.
    public var shutdownTime: String?

    /// The result of comparing the local WAL with the WAL of `server`. Nil unless the probe asked for a
    /// comparison and the server has this cluster's system identifier.
    public var comparison: WALComparison?

    /// Whether `server` is the very primary that made the probe `plan`, reached under another host name. Two
    /// different primaries would each write their own WAL, so only the same server can have all of the local
    /// WAL on the same timeline.
    func isOwnPrimary(askedBy plan: SourceProbeRequest) -> Bool {
        guard plan.isOwnWriting, server?.isPrimary == true, let comparison else { return false }
        return comparison.hasAllOfOwn && comparison.own.timeline == comparison.theirs.timeline
    }

    /// A message for the operator that explains why the probe found no `server`.
    var silence: String {
        doubts.isEmpty ? "Postgres is not running in the source cluster" : doubts.joined(separator: "; ")
    }

    public init() {}
}

/// The state of replication from the source, as the leader of a standby cluster reports it. The leader sends
/// this state in its heartbeats, and the cluster status shows it under the key `standby_source`.
public struct SourceStatus: Hashable, Codable, Sendable {
    /// The host that the cluster follows, or a comma-separated list of all the source's hosts while none has
    /// answered.
    public var address: String
    public var slot: String
    public var streaming = false
    /// The number of bytes of the source's WAL that the leader had not replayed at its last probe; nil if
    /// unknown.
    public var lagBytes: UInt64?
    public var failure: String?
    /// True while the source has a different system identifier, so that it can be neither followed nor
    /// cloned. Otherwise nil.
    public var hasOtherSystem: Bool?

    /// The message with which a waiting rule explains why no WAL arrives; nil if no failure is known.
    var waitText: String? { failure.map { "the source cluster can't be followed: \($0)" } }

    private enum CodingKeys: String, CodingKey {
        case address, slot, streaming, failure
        case hasOtherSystem = "other_system"
        case lagBytes = "lag_bytes"
    }
}
