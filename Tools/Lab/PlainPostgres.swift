internal import FoundationEssentials
internal import Glibc
public import Platform
internal import Synchronization

/// A Postgres without Matriarch: the floor of the benchmarks, and something real to test the laboratory on.
public final class PlainPostgres: Sendable {
    public static let password = "plain"

    public let name: String
    public let endpoint: Endpoint
    /// The address by which the other server reaches it; the laboratory uses `endpoint`.
    let peerAddress: String
    public let dataDirectory: String
    private var logPath: String { dataDirectory + ".log" }
    private let machine: Machine
    private let prefix: [String]
    private let postmaster = Mutex<ChildProcess?>(nil)

    /// - Parameters:
    ///   - address: the one that we connect to; Postgres listens on every address of its namespace.
    ///   - prefix: words that put it into a namespace.
    init(
        name: String, in directory: String, address: String, peerAddress: String, prefix: [String],
        _ machine: Machine
    ) {
        self.peerAddress = peerAddress
        self.name = name
        self.machine = machine
        self.prefix = prefix
        dataDirectory = "\(directory)/\(name)"
        endpoint = Endpoint(node: name, address: address, port: 5433, password: PlainPostgres.password)
    }

    /// Makes a new database.
    func initialise() throws {
        let passwordFile = dataDirectory + ".password"
        try machine.write(PlainPostgres.password, to: passwordFile)
        try run([
            "initdb", "-D", dataDirectory, "-U", "postgres", "-A", "scram-sha-256", "--pwfile", passwordFile,
            "--no-sync", "--data-checksums",
        ])
        let hba = "\nhost all all all scram-sha-256\nhost replication all all scram-sha-256\n"
        try append(hba, to: "pg_hba.conf")
        try append(
            "max_wal_senders = 10\nwal_level = replica\nhot_standby = on\nwal_keep_size = 256MB\n",
            to: "postgresql.conf")
    }

    /// Copies another Postgres and follows it.
    func clone(_ primary: PlainPostgres) throws {
        try run([
            "pg_basebackup", "-D", dataDirectory, "-R", "--checkpoint=fast", "--no-sync", "-d",
            connection(to: primary),
        ])
        try append("wal_retrieve_retry_interval = '100ms'\n", to: "postgresql.conf")
    }

    private func connection(to primary: PlainPostgres) -> String {
        let endpoint = primary.endpoint
        return
            "host=\(primary.peerAddress) port=\(endpoint.port) "
            + "user=\(endpoint.user) password=\(endpoint.password) "
            + "application_name=\(name)"
    }

    /// Runs pg_rewind, which first completes crash recovery, and makes this a standby of the other.
    public func rewind(to primary: PlainPostgres) throws {
        try run(["pg_rewind", "-D", dataDirectory, "-R", "--source-server", connection(to: primary)])
    }

    /// A fast shutdown.
    public func stop() throws {
        try postmaster.withLock {
            try $0?.signal(SIGINT)
            _ = $0?.wait()
        }
    }

    /// A fast shutdown, after which the server starts as a standby of the other.
    public func stop(toFollow primary: PlainPostgres) throws {
        try stop()
        try machine.write("", to: dataDirectory + "/standby.signal")
        try append("primary_conninfo = '\(connection(to: primary))'\n", to: "postgresql.auto.conf")
    }

    public func start() throws {
        try machine.makeDirectory(dataDirectory + ".sockets")
        let words =
            prefix + machine.asPostgres + [
                "\(machine.postgresBin)/postgres", "-D", dataDirectory, "-p", String(endpoint.port),
                "-c", "listen_addresses=\(prefix.isEmpty ? endpoint.address : "*")",
                "-c", "unix_socket_directories=\(dataDirectory).sockets",
            ]
        let log = open(logPath, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o644)
        if log < 0 { throw LabError("open \(logPath): \(errorText())") }
        defer { close(log) }
        try Registry.whileOpen {
            try postmaster.withLock {
                $0 = try ChildProcess.spawn(
                    executable: try Tool.path(words[0]), arguments: Array(words.dropFirst()),
                    environment: Tool.variables([Processes.marker: dataDirectory + "/"]),
                    workingDirectory: "/", standardOutput: .descriptor(log), standardError: .descriptor(log))
            }
        }
        try waitUntilOpen(within: .seconds(60))
    }

    private func waitUntilOpen(within limit: Duration) throws {
        let deadline = Moment.current + limit
        while true {
            do {
                _ = try Session(endpoint, within: .seconds(1))
                return
            } catch {
                let ended = postmaster.withLock { $0?.exitIfEnded() }
                if ended != nil || .current > deadline {
                    throw LabError("\(name) takes no connections: \(error)\n\(readText(logPath) ?? "")")
                }
            }
            pause(.milliseconds(20))
        }
    }

    /// The postmaster and all of its processes at once, as a machine that loses power.
    public func kill() throws {
        try Processes.killAll(Processes.Marks(directory: dataDirectory))
        // Until it is reaped, its number in postmaster.pid passes for a running server's.
        postmaster.withLock { _ = $0?.wait() }
    }

    public var process: Processes.Entry? { postmaster.withLock { $0.flatMap { ProcessTable.entry($0.pid) } } }

    /// Waits until a standby has caught up with this primary.
    public func untilFollowed(within limit: Duration) throws {
        let session = try Session(endpoint, within: .seconds(5))
        try until("a standby streams from \(name)", within: limit) {
            try session.value("select count(*) from pg_stat_replication where state = 'streaming'") != "0"
        }
    }

    /// Ends recovery; returns when writes are possible.
    public func promote() throws {
        try Session(endpoint, within: .seconds(5)).run("select pg_promote(true, 60)", within: .seconds(60))
    }

    private func run(_ words: [String]) throws {
        try Tool.run(
            prefix + machine.asPostgres + ["\(machine.postgresBin)/\(words[0])"] + words.dropFirst(),
            within: .seconds(120))
    }

    private func append(_ text: String, to file: String) throws {
        let path = "\(dataDirectory)/\(file)"
        try machine.write((readText(path) ?? "") + text, to: path)
    }
}

/// Some Postgres servers without Matriarch, with the same cables as a cluster.
public final class PlainPostgresPair: Sendable {
    public enum Relation: Sendable {
        /// The others are streaming copies of the first.
        case replicated
        /// Both are primaries that know nothing of each other.
        case strangers
    }

    public var first: PlainPostgres { servers[0] }
    public var second: PlainPostgres { servers[1] }
    public var all: [PlainPostgres] { servers }
    private let servers: [PlainPostgres]
    private let network: Network?
    private let claim: Claim

    public init(_ relation: Relation, servers count: Int = 2, placement: Placement = .best) throws {
        let machine = try Machine()
        let claim = try Registry.claim(machine)
        self.claim = claim
        do {
            let data = claim.directory + "/plain"
            try machine.makeDirectory(data)
            let network = try placement == .namespaces ? Network(tag: claim.tag, nodes: count) : nil
            let addresses = try network?.ports.map(\.eyeAddress) ?? Loopback.freeAddresses(count)
            servers = addresses.enumerated().map { index, address in
                let prefix = network.map { Network.inside($0.ports[index].namespace) } ?? []
                return PlainPostgres(
                    name: "plain\(index + 1)", in: data, address: address,
                    peerAddress: network?.ports[index].address ?? address, prefix: prefix, machine)
            }
            self.network = network
            try begin(relation)
        } catch {
            try? Registry.release(claim)
            throw error
        }
    }

    deinit { try? Registry.release(claim) }

    /// What `Claim` says of this laboratory, for a test that looks for what is left of it.
    public var directory: String { claim.directory }
    public var tag: String { claim.tag }

    /// Cuts the cable between a server and us.
    public func losePower(_ server: PlainPostgres) throws {
        if let network { try network.cut(network.ports[server === first ? 0 : 1], .powerless) }
        try server.kill()
    }

    /// Silence without death, as a broken switch; namespaces only.
    public func silence(_ server: PlainPostgres) throws {
        guard let network else { throw LabError("loopback addresses have no cable to cut") }
        try network.cut(network.ports[server === first ? 0 : 1], .powerless)
    }

    public func heal(_ server: PlainPostgres) throws {
        if let network { try network.heal(network.ports[server === first ? 0 : 1]) }
    }

    private func begin(_ relation: Relation) throws {
        try first.initialise()
        try first.start()
        for server in servers.dropFirst() {
            switch relation {
            case .replicated: try server.clone(first)
            case .strangers: try server.initialise()
            }
            try server.start()
        }
        try Writer.prepare(first.endpoint)
        if relation == .strangers { try Writer.prepare(second.endpoint) }
    }

    /// From now on a commit of the first waits for any one of the others.
    public func waitForEitherStandby() throws {
        let names = servers.dropFirst().map(\.name).joined(separator: ", ")
        let session = try Session(first.endpoint, within: .seconds(5))
        try session.run(
            "alter system set synchronous_standby_names = 'ANY 1 (\(names))'", within: .seconds(5))
        try session.run("select pg_reload_conf()", within: .seconds(5))
    }
}
