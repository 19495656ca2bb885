import Consensus

/// How a standby cluster reaches the primary that it follows.
public struct SourceLogin: Hashable, Codable, Sendable {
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
    /// Further keywords of libpq.
    public var parameters: [String: String]

    public init(hosts: [Host], role: String, password: String, parameters: [String: String] = [:]) {
        (self.hosts, self.role, self.password, self.parameters) = (hosts, role, password, parameters)
    }
}

/// What the document says of the source of a standby cluster (protocol: Standby clusters).
public struct StandbySource: Hashable, Codable, Sendable {
    public static let refusal =
        "a standby cluster accepts no writes, and neither does a demoted one. Run "
        + "`matriarch cluster promote` on it only if it is to take over and the other site no longer "
        + "accepts writes"
    public static let slotPrefix = "standby_"

    /// How the name of the slot ends that the cluster with this identifier keeps at its source.
    public static func slotSuffix(ofCluster id: String) -> String {
        Member.slotName(for: MemberID(""), prefix: "", distinctBy: MemberID(id))
    }

    public var login: SourceLogin
    /// Set when the cluster is being promoted. Its first primary must have the WAL up to here.
    public var end: Position?
}

extension ClusterDocument {
    /// No member may be promoted. `primary` names the leader, with the epoch 0, and the lineages are the
    /// source's.
    public var followsSource: Bool { source.map { $0.end == nil } ?? false }

    /// The cluster follows a source, or is demoted and waits for one.
    public var refusesWrites: Bool { followsSource || demotion != nil }

    /// The physical slot that the leader keeps at the source.
    var sourceSlot: String {
        Member.slotName(
            for: MemberID(clusterName), prefix: StandbySource.slotPrefix, distinctBy: MemberID(clusterID))
    }

    /// The data lacks the cluster's own roles until the promotion, so the members replicate as the source's.
    var workingCredentials: Credentials {
        guard let login = source?.login else { return credentials }
        var borrowed = credentials
        (borrowed.replicationRole, borrowed.replicationPassword) = (login.role, login.password)
        return borrowed
    }

    /// Makes the source's history the cluster's. No timeline number is used twice, also after a demotion.
    mutating func takeHistory(of server: SourceView.Server, by leader: MemberID) {
        let (timeline, used) = (server.position.timeline, maximumTimeline)
        beginHistory(on: timeline, after: server.forks, by: leader, 0)
        maximumTimeline = max(timeline, used)
        primary = PrimaryRecord(member: leader, epoch: 0, timeline: timeline)
    }

    func upstream(at host: SourceLogin.Host) -> Upstream? { source.map { upstream(at: host, as: $0.login) } }

    func upstream(at host: SourceLogin.Host, as login: SourceLogin) -> Upstream {
        var upstream = Upstream(
            member: MemberID("the source"), address: host.address, port: host.port,
            applicationName: login.parameters["application_name"] ?? sourceSlot, slot: sourceSlot,
            role: login.role, password: login.password, timeline: primary?.timeline ?? 0)
        upstream.isBorrowed = true
        upstream.foreignParameters = login.parameters
        upstream.foreignParameters?["application_name"] = nil
        return upstream
    }
}

/// One look at the source.
public struct SourceSurvey: Hashable, Codable, Sendable {
    public enum Purpose: Hashable, Codable, Sendable {
        /// The leader of a standby cluster also maintains its slot, and watches the primary's port.
        case following
        /// The cluster is to be demoted, or is demoted and does not follow yet.
        case demotion
        /// A promoted cluster asks only whether its partner has a primary.
        case partner
    }

    public var purpose = Purpose.following
    /// Each of its hosts.
    public var hosts: [Upstream]
    /// Nil before the first look has found it.
    public var systemIdentifier: UInt64?
    /// As the last look has found them.
    public var hostsWithoutSlot: [SourceLogin.Host] = []
    /// When set, the local WAL up to this position is compared with the WAL of the server that is found.
    public var own: Position?
    /// The local Postgres runs as the primary, so `own` is not the end of its WAL.
    var isOwnWriting = false
}

/// What a `SourceSurvey` has found.
public struct SourceView: Hashable, Codable, Sendable {
    public struct Server: Hashable, Codable, Sendable {
        public var host: SourceLogin.Host
        public var systemIdentifier: UInt64
        public var position: Position
        public var isPrimary: Bool
        /// The history of its timeline, oldest first.
        public var forks: [TimelineFork] = []
        /// Set when it runs a later major version than this member.
        public var upgrade: ClosedRange<Int>?

        public init(host: SourceLogin.Host, systemIdentifier: UInt64, position: Position, isPrimary: Bool) {
            (self.host, self.systemIdentifier) = (host, systemIdentifier)
            (self.position, self.isPrimary) = (position, isPrimary)
        }
    }

    /// What has happened at the port of the source's primary, also between the looks.
    public struct Port: Hashable, Codable, Sendable {
        /// Counts the watch's logins at a primary.
        public var logins = 0
        /// The end of that primary's WAL at the last of them.
        public var primaryAt: Position?
        /// Why that primary may have started again since.
        public var lapse: String? =
            "this cluster's current leader has not streamed from the source cluster's primary"

        public init() {}
    }

    public var port = Port()
    /// The primary among the hosts, or else the standby with the most WAL.
    public var server: Server?
    /// A standby to stream from, since `server` has removed WAL that this member needs.
    public var feeder: SourceLogin.Host?
    /// The hosts that are known not to have this cluster's slot.
    public var hostsWithoutSlot: [SourceLogin.Host] = []
    /// The limits that the source's WAL requires, where this member's files have less.
    public var raisedLimits: [PostgresSetting] = []
    /// The errors of the hosts that may run Postgres, for all that is known.
    public var doubts: [String] = []
    /// The first of the doubts that comes from no server that is starting or stopping.
    public var blindness: String?
    /// Why this member can't copy the server, or stream from it.
    public var failure: String?
    /// How this machine's C library differs from the source's.
    public var mismatch: String?
    /// The end of the local WAL before the hosts were asked.
    public var own: Position?
    /// The history of that timeline.
    public var ownForks: [TimelineFork] = []
    /// Where the local WAL ends, if its last record is a shutdown checkpoint and no host is a primary.
    public var shutdown: Position?
    /// The time in that record, by the source's clock.
    public var shutdownTime: String?

    /// Nil unless the survey has asked for it, and the server has this cluster's system identifier.
    public var comparison: WALComparison?

    /// Whether the server is the primary that asked, reached under another name. Both write, so only the
    /// same server has the same content at the end of a timeline.
    func isOwnPrimary(askedBy plan: SourceSurvey) -> Bool {
        guard plan.isOwnWriting, server?.isPrimary == true, let comparison else { return false }
        return comparison.hasAllOfOwn && comparison.own.timeline == comparison.theirs.timeline
    }

    /// Why there is no `server`.
    var silence: String {
        doubts.isEmpty ? "Postgres is not running in the source cluster" : doubts.joined(separator: "; ")
    }

    public init() {}
}

/// The leader's word on the source: part of its beacon, and the key `standby_source` of the status.
public struct SourceStatus: Hashable, Codable, Sendable {
    /// The host that is followed, or all while none has answered.
    public var address: String
    public var slot: String
    public var streaming = false
    /// How much WAL of the source the leader had not replayed at its last look.
    public var lagBytes: UInt64?
    public var failure: String?
    /// Set while the source has another system identifier, so that it can be neither followed nor cloned.
    public var hasOtherSystem: Bool?

    private enum CodingKeys: String, CodingKey {
        case address, slot, streaming, failure
        case hasOtherSystem = "other_system"
        case lagBytes = "lag_bytes"
    }
}
