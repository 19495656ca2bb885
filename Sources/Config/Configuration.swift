public import Consensus

/// The parsed and validated settings of one node. Each setting is declared and documented in `Setting.all`.
///
/// The initial values of the properties are the documented defaults. A default that depends on the machine is
/// set in `init(machine:)`. A default that depends on another setting is set after the file, the environment
/// and the flags have all been read.
public struct Configuration: Hashable, Sendable {
    // Settings that concern the whole cluster.
    public var clusterName = "main"
    public var primaryRegion = ""
    public var peers: [PeerAddress] = []
    /// The number of members that must find each other before they create a new cluster. If nil, this node
    /// never creates a cluster, and only joins an existing one.
    public var bootstrapExpect: Int?
    public var standbySource: StandbySourceConninfo?
    public var standbySourcePasswordFile: String?
    public var clusterSecretFile: String?
    public var tlsCertificateFile: String?
    public var tlsKeyFile: String?
    public var tlsCAFile: String?
    public var tlsCAKeyFile: String?
    public var replicationCertificates = ReplicationCertificateMode.off
    public var tls = OnOffSetting.on
    public var tlsNames: [String] = []
    public var tuning = TuningMode.auto
    public var proxySessions = ProxySessionMode.close
    public var proxyTLS = ProxyTLSMode.terminate
    /// The disk usage, in percent, at which the cluster becomes read-only; nil if this protection is off.
    public var diskReadOnlyAt: Int? = 95

    // Settings that concern only this node.
    public var nodeName = ""
    public var nodeAddress = ""
    public var region = "default"
    public var zone: String?
    public var nodeKind = NodeKind.data
    public var tags: [String] = []
    /// The delay with which this node replays WAL, as set by the tag `delay`; nil if the node has no such
    /// tag.
    public var replayDelay: Duration? { NodeTagParser.delay(in: tags) }
    public var dataDirectory = "/var/lib/matriarch/postgres"
    /// A separate directory for the WAL; nil to leave `pg_wal` where it is.
    public var walDirectory: String?
    /// The amount of memory that automatic tuning assumes, in bytes; nil to use all memory of the machine or
    /// cgroup.
    public var tuningMemory: UInt64?
    /// The path of the pgBackRest program; nil to search the usual directories for it.
    public var pgbackrestProgram: String?
    public var cloneFrom = CloneOrigin.auto
    public var stateDirectory = "/var/lib/matriarch/state"
    public var runtimeDirectory = Configuration.usualRuntimeDirectory
    private static let usualRuntimeDirectory = "/run/matriarch"
    /// Whether other nodes may be running on this machine. This is assumed if `runtime_directory` is not the
    /// default, because only one node per machine can use the default directory.
    public var mayShareMachine: Bool { runtimeDirectory != Configuration.usualRuntimeDirectory }
    public var postgresBinDirectory = ""
    /// The directory of the Postgres programs if the operator has set `postgres_bin_directory`; nil if the
    /// directory is detected automatically.
    public var namedBinDirectory: String? { isSet("postgres_bin_directory") ? postgresBinDirectory : nil }
    public var allowNewerPostgres = OnOffSetting.off

    // The addresses and ports of this node.
    public var listenAddress = "*"
    public var postgresPort = 5433
    /// The proxy's port for read-write connections; 0 if this node does not offer that port.
    public var proxyPort = 5432
    /// The proxy's port for read-only connections; 0 if this node does not offer that port.
    public var proxyReadonlyPort = 5434
    /// The replication lag, in bytes, above which a standby gets no new sessions from the read-only port.
    public var proxyReadonlyMaximumLag: UInt64 = 16 << 20
    public var proxyHoldTime = Duration.seconds(20)
    public var proxyHoldLimit = 1000
    public var proxySocketDirectory: String?
    /// The port of the connection pooler to which the proxy routes clients; 0 to route them directly to
    /// Postgres.
    public var proxyPoolerPort = 0
    public var proxyProtocol = OnOffSetting.off
    public var pgbouncerSocket: String?
    public var httpPort = 5500
    public var peerPort = 5501

    // Settings that control failover.
    public var leaseDuration = Duration.seconds(5)
    public var leaseExpiry = LeaseExpiryAction.suspend
    /// The interval between the Raft leader's heartbeats; nil to use a tenth of the cluster's current
    /// `lease_duration`.
    public var heartbeatInterval: Duration?
    public var synchronousMode = SynchronousMode.auto
    /// The replication lag, in bytes, above which an asynchronous standby is not promoted automatically.
    public var maximumLagOnFailover: UInt64 = 16 << 20
    /// The longest time that a standby may need to replay its received WAL before it is reported as not
    /// ready; nil if there is no limit.
    public var maximumReplayTime: Duration? = .seconds(60)
    public var drainTimeout = Duration.seconds(5)
    public var stopTimeout = Duration.seconds(60)
    public var coldStartWait = Duration.seconds(30)
    public var syncDrop = Duration.seconds(3)
    public var synchronousRegions: [String] = []
    /// How long a member may be unreachable before it is removed automatically; nil to never remove members
    /// automatically.
    public var deadMemberRemoval: Duration?
    public var hangFailover = OnOffSetting.off
    public var hangTimeout = Duration.seconds(10)
    public var cascade = CascadeMode.region
    /// The path of the Linux watchdog device; nil if no watchdog is used.
    public var watchdogDevice: String?
    public var watchdogTimeout = Duration.seconds(3)

    // The names and passwords of the Postgres roles that Matriarch manages.
    public var operatorRole = "postgres"
    public var adminRole = "matriarch_admin"
    public var replicationRole = "repluser"
    public var operatorPasswordFile: String?
    public var replicationPasswordFile: String?
    /// The password from the environment variable `OPERATOR_PASSWORD`; nil if it is not set. It is used only
    /// when the cluster is created.
    public var operatorPassword: Secret?
    /// The password from the environment variable `REPL_PASSWORD`; nil if it is not set. It is used only when
    /// the cluster is created.
    public var replicationPassword: Secret?

    // Settings for logging and for the hook program.
    public var logFormat = LogFormat.text
    /// The program that the agent runs on role changes and alarms; nil if there is none.
    public var hookCommand: String?
    public var hookTimeout = Duration.seconds(5)

    private var origins: [String: SettingOrigin] = [:]

    /// Creates a configuration in which every setting has its default value for the given machine.
    public init(machine: HostEnvironment) {
        nodeName = machine.hostName
        postgresBinDirectory = machine.newestPostgresBinDirectory ?? ""
    }

    /// Returns where the value of the setting `key` came from: a file, the environment, a flag or the
    /// default.
    public func origin(of key: String) -> SettingOrigin { origins[key] ?? .standard }

    /// Returns whether the setting `key` was set explicitly, instead of having its default value.
    public func isSet(_ key: String) -> Bool { origins[key] != nil }

    mutating func note(_ origin: SettingOrigin?, of key: String) { origins[key] = origin }

    /// The failover timeouts that are derived from this configuration's `lease_duration` and
    /// `heartbeat_interval`.
    public var timings: Timings { Timings(lease: leaseDuration, heartbeat: heartbeatInterval) }

    /// The path of the file in which the agent stores the current password of the administrators' role
    /// (`operator_role`).
    public var operatorPasswordPath: String { stateDirectory + "/operator_password" }

    /// The path of the file with the cluster's shared secret. It is `cluster_secret_file` if that is set, and
    /// otherwise the file that a node without peers generates in its state directory.
    public var clusterSecretPath: String { clusterSecretFile ?? stateDirectory + "/cluster.secret" }
}

public enum NodeKind: String, Hashable, CaseIterable, Sendable {
    case data, witness, proxy
}

public enum SynchronousMode: String, Hashable, CaseIterable, Sendable {
    case auto, off, quorum
    case quorumStrict = "quorum_strict"
}

/// The value of a setting that is either on or off.
public enum OnOffSetting: String, Hashable, CaseIterable, Sendable {
    case off, on
}

public enum TuningMode: String, Hashable, CaseIterable, Sendable {
    case auto, off
}

/// The value of `lease_expiry`: whether Postgres is paused or killed when the primary cannot renew its lease,
/// which is its permission to accept writes.
public enum LeaseExpiryAction: String, Hashable, CaseIterable, Sendable {
    case suspend, stop
}

public enum ProxyTLSMode: String, Hashable, CaseIterable, Sendable {
    case terminate, passthrough
}

/// The value of `proxy_sessions`: whether the proxy closes client sessions during a switchover, or moves them
/// to the new primary.
public enum ProxySessionMode: String, Hashable, CaseIterable, Sendable {
    case close, keep
}

/// The value of `clone_from`: whether a new standby copies its data from another member or from the backup
/// repository.
public enum CloneOrigin: String, Hashable, CaseIterable, Sendable {
    case auto, member, repository
}

/// The value of `replication_certificates`: whether replication connections authenticate with the members'
/// certificates.
public enum ReplicationCertificateMode: String, Hashable, CaseIterable, Sendable {
    case off, offer, require
}

/// The value of `cascade`: whether the standbys in a remote region use cascading replication.
public enum CascadeMode: String, Hashable, CaseIterable, Sendable {
    case off, region
}

public enum LogFormat: String, Hashable, CaseIterable, Sendable {
    case text, json
}

/// A password that is printed as "(hidden)" in logs, messages and debug dumps.
public struct Secret: Hashable, Sendable, CustomStringConvertible, CustomReflectable {
    public let text: String

    public init(_ text: String) { self.text = text }

    public var description: String { "(hidden)" }
    public var customMirror: Mirror { Mirror(self, children: [], displayStyle: .struct) }
}

/// The place where a setting's value came from. Error messages and `matriarch config show` display it.
public enum SettingOrigin: Hashable, Sendable, CustomStringConvertible {
    /// The setting was not set, and has its default value.
    case standard
    /// The value came from a configuration file. `line` is nil in an error that concerns the whole file.
    case file(path: String, line: Int?)
    case environment(String)
    case flag(String)

    public var description: String {
        switch self {
        case .standard: "default"
        case .file(let path, let line): line.map { "\(path):\($0)" } ?? path
        case .environment(let name): "environment variable \(name)"
        case .flag(let name): "command line, \(name)"
        }
    }
}
