internal import Platform

/// The paths and fixed settings of this node's Postgres. All of these values are known without a running
/// server.
public struct PostgresInstance: Hashable, Sendable {
    public var dataDirectory: String
    /// The directory of the Postgres binaries. A directory that a major upgrade recorded in `programsFile`
    /// takes precedence over the configured one. Assigning to this property overrides both.
    public var binDirectory: String {
        get { programsFile?.directory ?? configuredBinDirectory }
        set { (configuredBinDirectory, programsFile) = (newValue, nil) }
    }
    private(set) var configuredBinDirectory: String
    public var programsFile: BinDirectoryRecord?
    /// The value of the setting `allow_newer_postgres`, which permits major versions that are newer than the
    /// supported ones.
    public var allowsNewerVersion = false
    /// The directory for `pg_wal`, if the operator wants WAL on a separate disk. It is nil if `wal_directory`
    /// is not set.
    public var walDirectory: String?
    /// The value of the setting `tuning_memory`, in bytes. It is nil if the setting is not set.
    public var tuningMemory: UInt64?
    /// The agent's directory for runtime files. Among them are the libpq service file that the walreceiver
    /// needs in order to connect, and the password file of a running clone or rewind. Both files have mode
    /// 0600.
    public var runtimeDirectory: String
    /// The directory in which Postgres creates its Unix socket.
    public var socketDirectory: String
    public var port: Int
    public var listenAddresses: String
    public var clusterName: String
    /// The configured name of the agent's superuser role. Once the data directory has a generated
    /// pg_ident.conf, the name in that file is used instead.
    public var adminRole: String
    /// The operator's superuser role, which `FallbackLogin` tries when the agent's own role is locked out. If
    /// it is nil, that fallback login is disabled.
    public var operatorRole: String?
    /// Whether a connection pooler runs in front of Postgres. The pooler is paused while the primary changes.
    public var hasPooler = false
    /// The configuration of the option `replication_certificates`. It is nil if members do not use their
    /// agents' certificates for replication.
    public var replicationTLS: ReplicationTLS?
    /// The path of pgBackRest from the setting `pgbackrest_program`. If it is nil, the agent searches for the
    /// program.
    public var backupProgram: String?
    /// The directory that keeps the output of failed programs. If it is nil, that output is not saved.
    public var logDirectory: String?
    /// The path of the file in which `CollationCheckFile` records the last successful collation check. If it
    /// is nil, nothing is recorded.
    public var collationFile: String?
    /// A checksum of the cluster secret with which the agent started, as computed by `DataCopyOrigin.mark`.
    /// It distinguishes secrets without revealing them.
    public var secretMark: String?

    public init(
        dataDirectory: String, binDirectory: String, runtimeDirectory: String, socketDirectory: String,
        port: Int, listenAddresses: String, clusterName: String, adminRole: String
    ) {
        self.dataDirectory = dataDirectory
        configuredBinDirectory = binDirectory
        self.runtimeDirectory = runtimeDirectory
        self.socketDirectory = socketDirectory
        self.port = port
        self.listenAddresses = listenAddresses
        self.clusterName = clusterName
        self.adminRole = adminRole
    }

    /// The `application_name` of all of the agent's own sessions.
    static let applicationName = "matriarchd"

    package func data(_ name: String) -> String { dataDirectory + "/" + name }
    /// Resolves `path` as Postgres does: a relative path is relative to the data directory.
    package func absolute(_ path: String) -> String { path.hasPrefix("/") ? path : data(path) }
    package func program(_ name: String) -> String { binDirectory + "/" + name }

    package var standbySignal: String { data("standby.signal") }
    var bootstrapMarker: String { data("matriarch.founding") }
    /// The path at which the old data directory is kept until the clone that replaced it is known to be
    /// valid.
    package var previousDirectory: String { dataDirectory + ".previous" }
    /// The directory in which a clone or a new cluster's first database is built. Anything that is already in
    /// this directory when such work begins is left over from an interrupted attempt.
    package var unfinishedDirectory: String { dataDirectory + ".unfinished" }

    /// The directory that holds existing data from which the cluster will be bootstrapped (*adopted* data).
    /// Until the bootstrap, that data contains the file `adoptedMarker`.
    package var adoptedDirectory: String { dataDirectory + ".adopted" }
    /// The directory into which `matriarch restore --new-cluster` writes. It remains after a failure.
    package var restoredDirectory: String { dataDirectory + ".restored" }
    package var adoptedMarker: String { data("matriarch.adopted") }
    /// The contents of the file `adoptedMarker` if the adopted data comes from a standby. If the data comes
    /// from a primary, the file is empty.
    package static let adoptedStandbyMark = Array("standby\n".utf8)

    /// Whether the data directory was adopted from a primary, and no agent has started Postgres on it yet.
    var holdsAdoptedPrimary: Bool { Files.size(of: adoptedMarker) == 0 }

    /// Whether the data directory holds an adopted primary that no bootstrap has claimed yet. Such data is
    /// reported as absent, because only a node without data may bootstrap a cluster.
    var awaitsBootstrap: Bool { holdsAdoptedPrimary && !Files.exists(bootstrapMarker) }

    /// Returns the paths of the files that keep the pg_hba.conf rules and pg_ident.conf maps of adopted data,
    /// until they are stored in the replicated cluster state.
    package static func adoptedAccessFiles(in directory: String) -> [String] {
        ["hba", "ident"].map { "\(directory)/matriarch.adopted_\($0)" }
    }

    /// The path of a marker file that exists while a rewind, clone or upgrade has only partly replaced the
    /// data directory. The marker lets code that has no access to the agent's state recognize that the data
    /// is unusable.
    package var tornMarker: String { dataDirectory + ".rewinding" }
    /// The directory in which diverged WAL, which this member had to discard after a failover, is saved for
    /// the operator. The agent never reads this WAL.
    package var divergedDirectory: String { dataDirectory + ".diverged" }
    /// The path of the marker that records that the operator has paused WAL replay (see `ReplayPause`).
    var pauseMarker: String { dataDirectory + ".paused" }
    /// The path of the file that records damaged pages in the local data (see `DamageRecord`).
    var damageFile: String { dataDirectory + ".damage" }

    /// The kinds of task that work in a temporary directory next to the data directory. The agent removes the
    /// temporary directory when the task is finished.
    package enum ScratchDirectoryKind: String, CaseIterable { case verify, rehearsal, upgrade }

    package func directory(of scratch: ScratchDirectoryKind) -> String {
        "\(dataDirectory).\(scratch.rawValue)"
    }

    /// All paths next to the data directory that the agent writes or removes.
    package var pathsBesideData: [String] {
        [
            previousDirectory, unfinishedDirectory, adoptedDirectory, tornMarker, divergedDirectory,
            pauseMarker, damageFile,
        ]
            + ScratchDirectoryKind.allCases.map(directory(of:))
    }

    /// The libpq parameters for connecting as the agent's own role over the Unix socket.
    ///
    /// The parameters clear `session_preload_libraries`, because a library that fails to load must not lock
    /// out the role that can remove it. They name only one database, whereas `openSession` also falls back to
    /// other databases.
    var localParameters: [String: String] {
        var parameters = clientParameters
        parameters["options"]? += SessionOptions.text(["session_preload_libraries="])
        return parameters
    }

    /// The libpq parameters for connecting as the agent's own role over the Unix socket. Unlike
    /// `localParameters`, they let the session load the same libraries as clients' sessions.
    var clientParameters: [String: String] {
        [
            "host": socketDirectory, "port": String(port),
            "user": AccessFileGenerator.adminRole(of: self) ?? adminRole,
            "dbname": AgentDatabase(instance: self).candidates[0], "application_name": Self.applicationName,
            "sslmode": "disable", "gssencmode": "disable", "options": SessionOptions.superuser(on: version),
        ]
    }

    /// The major version of the data directory, or of the binaries if the data directory has no readable
    /// version. The major version is 0 if neither can be read.
    package var version: PostgresVersion {
        let text = (try? DataDirectory.version(self)) ?? (try? DataDirectory.binaryVersion(self))
        return PostgresVersion(major: text.flatMap { Int($0) } ?? 0)
    }

    /// Runs the Postgres program `name` with English messages, waits for it to exit, and returns its standard
    /// output.
    ///
    /// - Parameter keepsLog: Whether to save the output of a failed run in a log file. A probe must pass
    ///   false, so that it never blocks on the disk that holds the logs.
    /// - Throws: An error with the last lines of the output, if the program fails or exceeds `timeout`.
    package func run(_ name: String, _ arguments: [String], timeout: Duration, keepsLog: Bool = false) throws
        -> String
    {
        let (exit, output, error) = try ChildProcess.run(
            program(name), arguments, environment: Self.plainEnvironment,
            until: .after(timeout))
        guard exit.isSuccess else {
            let said = error.isEmpty ? output : error
            let log = keepsLog ? keepLog(of: name, output + error) : ""
            throw PostgresError.refused(name, "\(exit): \(Self.errorLines(said))" + log)
        }
        return output
    }

    /// The environment for running Postgres programs. It is the agent's own environment without the `PG…`
    /// variables, which would change the programs' behavior, and with `LC_ALL=C` so that messages are in
    /// English.
    package static var plainEnvironment: [String: String] {
        var variables = ChildProcess.inheritedEnvironment.filter { !$0.key.hasPrefix("PG") }
        variables["LC_ALL"] = "C"
        return variables
    }
}
