internal import Platform

/// The paths and fixed settings of the local Postgres: all that is known of it before it runs.
public struct PostgresInstance: Hashable, Sendable {
    public var dataDirectory: String
    /// Where the programs are now. A value that is set here counts whatever an upgrade has recorded.
    public var binDirectory: String {
        get { programsFile?.directory ?? configuredBinDirectory }
        set { (configuredBinDirectory, programsFile) = (newValue, nil) }
    }
    private(set) var configuredBinDirectory: String
    public var programsFile: ProgramsFile?
    /// The value of `allow_newer_postgres`.
    public var allowsNewerVersion = false
    /// Where `pg_wal` lies, when the operator wants it on a disk of its own.
    public var walDirectory: String?
    /// The value of `tuning_memory`, in bytes.
    public var tuningMemory: UInt64?
    /// This directory holds the gate's service file and the password file of a running clone or rewind, both
    /// with mode 0600.
    public var runtimeDirectory: String
    /// Where Postgres makes its unix socket.
    public var socketDirectory: String
    public var port: Int
    public var listenAddresses: String
    public var clusterName: String
    /// This role is used until the data directory itself says which role is the agent's.
    public var adminRole: String
    /// The superuser that `SpareLogin` tries where it knows of no other; nil turns that way in off.
    public var operatorRole: String?
    /// A pooler before Postgres is told to pause while the primary changes.
    public var hasPooler = false
    /// Nil where members authenticate each other by password alone.
    public var replicationTLS: ReplicationTLS?
    /// The value of `pgbackrest_program`; nil has the program searched for.
    public var backupProgram: String?
    /// Keeps the output of programs that have failed; nil has none kept.
    public var logDirectory: String?
    /// The path of the `CollationMemory`; nil has nothing remembered.
    public var collationFile: String?
    /// Tells the cluster secret with which the agent started from any other (`CopyOrigin.mark`).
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

    /// The application name of all our own sessions.
    static let applicationName = "matriarchd"

    package func data(_ name: String) -> String { dataDirectory + "/" + name }
    /// Resolves a path as Postgres does: a relative one begins in the data directory.
    package func absolute(_ path: String) -> String { path.hasPrefix("/") ? path : data(path) }
    package func program(_ name: String) -> String { binDirectory + "/" + name }

    package var standbySignal: String { data("standby.signal") }
    var bootstrapMarker: String { data("matriarch.founding") }
    /// The old data directory, kept until the clone that replaced it is valid.
    package var previousDirectory: String { dataDirectory + ".previous" }
    /// A clone or a first database is built here. Anything found here at the start is a leftover.
    package var unfinishedDirectory: String { dataDirectory + ".unfinished" }

    /// Existing data that the cluster will be bootstrapped from, and the marker that it carries until then.
    package var adoptedDirectory: String { dataDirectory + ".adopted" }
    package var adoptedMarker: String { data("matriarch.adopted") }
    /// What `adoptedMarker` holds in a standby's data. In a primary's it is empty.
    package static let adoptedStandbyMark = Array("standby\n".utf8)

    /// Whether the data is an adopted primary's, on which no agent has started Postgres.
    var holdsAdoptedPrimary: Bool { Files.size(of: adoptedMarker) == 0 }

    /// Such data counts as absent until a bootstrap takes it, since only a node without data bootstraps.
    var awaitsBootstrap: Bool { holdsAdoptedPrimary && !Files.exists(bootstrapMarker) }

    /// These hold the rules and the maps of adopted data until the cluster's document does.
    package static func adoptedAccessFiles(in directory: String) -> [String] {
        ["hba", "ident"].map { "\(directory)/matriarch.adopted_\($0)" }
    }

    /// This marker exists while the data directory is neither the old nor the new data, for readers that have
    /// no other state.
    package var tornMarker: String { dataDirectory + ".rewinding" }
    /// WAL that this member gave up in failovers is kept here for the operator. The agent never reads it.
    package var divergedDirectory: String { dataDirectory + ".diverged" }
    /// See `ReplayPause`.
    var pauseMarker: String { dataDirectory + ".paused" }
    /// See `DamageRecord`.
    var damageFile: String { dataDirectory + ".damage" }
    /// Where release 0.2 kept this node's own configuration during a rewind or a clone.
    package var keptDirectory: String { dataDirectory + ".wal" }

    /// What runs in a directory of its own beside the data directory. The agent removes that afterwards.
    package enum Scratch: String, CaseIterable { case verify, rehearsal, upgrade }

    package func directory(of scratch: Scratch) -> String { "\(dataDirectory).\(scratch.rawValue)" }

    /// The paths beside the data directory that the agent writes or removes.
    package var pathsBesideData: [String] {
        [
            previousDirectory, unfinishedDirectory, adoptedDirectory, tornMarker, divergedDirectory,
            keptDirectory, pauseMarker, damageFile,
        ]
            + Scratch.allCases.map(directory(of:))
    }

    /// Connection parameters of the agent's own role over the unix socket.
    ///
    /// They turn session libraries off: a library that fails must not lock out the role that can remove it.
    /// `openSession` also finds a database.
    var localParameters: [String: String] {
        var parameters = clientParameters
        parameters["options"]? += SessionOptions.text(["session_preload_libraries="])
        return parameters
    }

    /// The same parameters with the libraries that clients' sessions load.
    var clientParameters: [String: String] {
        [
            "host": socketDirectory, "port": String(port),
            "user": AccessRules.adminRole(of: self) ?? adminRole,
            "dbname": AgentDatabase(instance: self).candidates[0], "application_name": Self.applicationName,
            "sslmode": "disable", "gssencmode": "disable", "options": SessionOptions.superuser(on: version),
        ]
    }

    /// The version of the data directory, or else of the programs; major 0 when neither can be read.
    package var version: PostgresVersion {
        let text = (try? DataDirectory.version(self)) ?? (try? DataDirectory.binaryVersion(self))
        return PostgresVersion(major: text.flatMap { Int($0) } ?? 0)
    }

    /// Runs one of Postgres's programs to its end, with English messages, and returns its standard output.
    ///
    /// - Parameter keepsLog: false for a probe, which must not wait for the disk of the logs.
    /// - Throws: with the last lines of its output, when it fails or needs longer than `limit` seconds.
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

    /// Our environment without what would change how Postgres's programs behave or speak.
    package static var plainEnvironment: [String: String] {
        var variables = ChildProcess.ownEnvironment.filter { !$0.key.hasPrefix("PG") }
        variables["LC_ALL"] = "C"
        return variables
    }
}
