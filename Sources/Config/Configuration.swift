public import Consensus

/// Every setting of one node, checked and ready to use; the declarations are in `Setting.all`.
///
/// The initial values here are the defaults of the manual. A value that depends on the machine gets its
/// default in `init(machine:)`, one that depends on another setting when all sources were read.
public struct Configuration: Hashable, Sendable {
    // The cluster
    public var clusterName = "main"
    public var primaryRegion = ""
    public var peers: [PeerAddress] = []
    /// Nil: this node only ever joins an existing cluster.
    public var bootstrapExpect: Int?
    public var standbySource: SourceAddress?
    public var standbySourcePasswordFile: String?
    public var clusterSecretFile: String?
    public var tlsCertificateFile: String?
    public var tlsKeyFile: String?
    public var tlsCAFile: String?
    public var tlsCAKeyFile: String?
    public var replicationCertificates = CertificateUse.off
    public var tls = Switch.on
    public var tlsNames: [String] = []
    public var tuning = TuningMode.auto
    public var proxySessions = SessionMode.close
    public var proxyTLS = ProxyTLSMode.terminate
    /// In per cent; nil is off.
    public var diskReadOnlyAt: Int? = 95

    // This node
    public var nodeName = ""
    public var nodeAddress = ""
    public var region = "default"
    public var zone: String?
    public var nodeKind = NodeKind.data
    public var tags: [String] = []
    /// By the tag `delay`.
    public var replayDelay: Duration? { Tag.delay(in: tags) }
    public var dataDirectory = "/var/lib/matriarch/postgres"
    /// Nil: pg_wal stays where it is.
    public var walDirectory: String?
    /// In bytes; nil for all that the machine or the cgroup has.
    public var tuningMemory: UInt64?
    /// Nil: the program is searched for.
    public var pgbackrestProgram: String?
    public var cloneFrom = CloneOrigin.auto
    public var stateDirectory = "/var/lib/matriarch/state"
    public var runtimeDirectory = Configuration.usualRuntimeDirectory
    private static let usualRuntimeDirectory = "/run/matriarch"
    /// Only one node of a machine can have the usual runtime directory.
    public var mayShareMachine: Bool { runtimeDirectory != Configuration.usualRuntimeDirectory }
    public var postgresBinDirectory = ""
    /// Nil while `postgres_bin_directory` is not set.
    public var namedBinDirectory: String? { isSet("postgres_bin_directory") ? postgresBinDirectory : nil }
    public var allowNewerPostgres = Switch.off

    // Addresses and ports
    public var listenAddress = "*"
    public var postgresPort = 5433
    /// 0: no read-write proxy here.
    public var proxyPort = 5432
    /// 0: no read-only proxy here.
    public var proxyReadonlyPort = 5434
    /// In bytes.
    public var proxyReadonlyMaximumLag: UInt64 = 16 << 20
    public var proxyHoldTime = Duration.seconds(20)
    public var proxyHoldLimit = 1000
    public var proxySocketDirectory: String?
    /// 0: clients go to Postgres itself.
    public var proxyPoolerPort = 0
    public var proxyProtocol = Switch.off
    public var pgbouncerSocket: String?
    public var httpPort = 5500
    public var peerPort = 5501

    // Failover
    public var leaseDuration = Duration.seconds(5)
    public var leaseExpiry = LeaseExpiry.suspend
    /// Nil: a tenth of the cluster's lease, whatever that is at the time.
    public var heartbeatInterval: Duration?
    public var synchronousMode = SynchronousMode.auto
    /// In bytes.
    public var maximumLagOnFailover: UInt64 = 16 << 20
    /// Nil is off.
    public var maximumReplayTime: Duration? = .seconds(60)
    public var drainTimeout = Duration.seconds(5)
    public var stopTimeout = Duration.seconds(60)
    public var coldStartWait = Duration.seconds(30)
    public var syncDrop = Duration.seconds(3)
    public var synchronousRegions: [String] = []
    /// Nil: never.
    public var deadMemberRemoval: Duration?
    public var hangFailover = Switch.off
    public var hangTimeout = Duration.seconds(10)
    public var cascade = Cascade.region
    /// Nil: no watchdog is used.
    public var watchdogDevice: String?
    public var watchdogTimeout = Duration.seconds(3)

    // Roles and passwords
    public var operatorRole = "postgres"
    public var adminRole = "matriarch_admin"
    public var replicationRole = "repluser"
    public var operatorPasswordFile: String?
    public var replicationPasswordFile: String?
    /// From `OPERATOR_PASSWORD`; counts only when the cluster is created.
    public var operatorPassword: Secret?
    /// From `REPL_PASSWORD`; counts only when the cluster is created.
    public var replicationPassword: Secret?

    // Log and hooks
    public var logFormat = LogFormat.text
    /// Nil: nobody is called.
    public var hookCommand: String?
    public var hookTimeout = Duration.seconds(5)

    private var origins: [String: Origin] = [:]

    /// The defaults of this machine.
    public init(machine: Machine) {
        nodeName = machine.hostName
        postgresBinDirectory = machine.newestPostgresBinDirectory ?? ""
    }

    /// Where the value of `key` came from.
    public func origin(of key: String) -> Origin { origins[key] ?? .standard }

    /// Whether someone set `key`, as opposed to taking its default.
    public func isSet(_ key: String) -> Bool { origins[key] != nil }

    mutating func note(_ origin: Origin?, of key: String) { origins[key] = origin }

    /// The times that follow from the lease and the heartbeat set here.
    public var timings: Timings { Timings(lease: leaseDuration, heartbeat: heartbeatInterval) }

    /// Where the agent writes the operator's password that the cluster has.
    public var operatorPasswordPath: String { stateDirectory + "/operator_password" }

    /// The file of the cluster secret: the one set, else the one that a node without peers makes for itself.
    public var clusterSecretPath: String { clusterSecretFile ?? stateDirectory + "/cluster.secret" }
}

public enum NodeKind: String, Hashable, CaseIterable, Sendable {
    case data, witness, proxy
}

public enum SynchronousMode: String, Hashable, CaseIterable, Sendable {
    case auto, off, quorum
    case quorumStrict = "quorum_strict"
}

public enum Switch: String, Hashable, CaseIterable, Sendable {
    case off, on
}

public enum TuningMode: String, Hashable, CaseIterable, Sendable {
    case auto, off
}

public enum LeaseExpiry: String, Hashable, CaseIterable, Sendable {
    case suspend, stop
}

public enum ProxyTLSMode: String, Hashable, CaseIterable, Sendable {
    case terminate, passthrough
}

public enum SessionMode: String, Hashable, CaseIterable, Sendable {
    case close, keep
}

public enum CloneOrigin: String, Hashable, CaseIterable, Sendable {
    case auto, member, repository
}

public enum CertificateUse: String, Hashable, CaseIterable, Sendable {
    case off, offer, require
}

public enum Cascade: String, Hashable, CaseIterable, Sendable {
    case off, region
}

public enum LogFormat: String, Hashable, CaseIterable, Sendable {
    case text, json
}

/// A password that does not show itself in logs, messages or dumps.
public struct Secret: Hashable, Sendable, CustomStringConvertible, CustomReflectable {
    public let text: String

    public init(_ text: String) { self.text = text }

    public var description: String { "(hidden)" }
    public var customMirror: Mirror { Mirror(self, children: [], displayStyle: .struct) }
}

/// Where a value came from, as error messages and `config show` name it.
public enum Origin: Hashable, Sendable, CustomStringConvertible {
    /// Nobody set it.
    case standard
    /// Without a line when it is about the file as a whole.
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
