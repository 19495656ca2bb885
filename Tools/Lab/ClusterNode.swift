internal import FoundationEssentials
internal import Glibc
public import Platform
internal import Synchronization

/// One machine of the cluster: an agent, its guard, its relay and its Postgres, with directories of their
/// own.
public final class ClusterNode: Sendable {
    struct Installation: Sendable {
        var machine: Machine
        var programs: Programs
        var network: Network?
        /// Where each node finds its own disk; nil when nodes have none.
        var volume: String?
        var database: String
        /// Nil when nodes run this machine's Postgres.
        var ownPostgresMajor: Int?
    }

    public let name: String
    public let directory: String
    let place: Place
    let installation: Installation
    private let agent = Mutex<ChildProcess?>(nil)
    private let lastStart = Mutex<Moment?>(nil)
    /// This node's own programs, when they differ from the cluster's.
    private let ownPrograms = Mutex<Programs?>(nil)

    init(name: String, directory: String, place: Place, installation: Installation) {
        self.name = name
        self.directory = directory
        self.place = place
        self.installation = installation
    }

    public var address: String { place.address }
    public var eyeAddress: String { place.eyeAddress }
    public var listenAddress: String { place.listenAddress }
    public var postgresBin: String {
        installation.ownPostgresMajor.map { "\(ownPostgresRoot)/usr/lib/postgresql/\($0)/bin" }
            ?? installation.machine.postgresBin
    }
    public var dataDirectory: String { directory + "/data" }
    public var stateDirectory: String { directory + "/state" }
    public var runtimeDirectory: String { directory + "/run" }
    public var configurationPath: String { directory + "/matriarch.conf" }
    public var logPath: String { directory + "/agent.log" }
    /// The agent and its Postgres load this library if a test has put it there.
    public var preloadedLibrary: String { directory + "/preloaded.so" }

    /// 5432: wherever the writable primary is.
    public var entrance: Endpoint { endpoint(5432) }
    /// 5433: this node's own Postgres.
    public var database: Endpoint { endpoint(5433) }
    /// 5434: the nearest standby.
    public var readers: Endpoint { endpoint(5434) }

    private func endpoint(_ port: Int) -> Endpoint {
        Endpoint(
            node: name, address: eyeAddress, port: port, password: LabSecrets.operatorPassword,
            database: installation.database)
    }

    var marks: Processes.Marks {
        let inode = place.port.flatMap { installation.network?.namespaceInode($0) }
        return Processes.Marks(directory: directory, networkNamespaces: inode.map { [$0] } ?? [])
    }

    func prepare() throws {
        try installation.machine.makeDirectory(directory, mode: 0o755)
        for path in [stateDirectory, runtimeDirectory] { try installation.machine.makeDirectory(path) }
        if let volume = installation.volume {
            for path in [volume, ownVolume] { try installation.machine.makeDirectory(path, mode: 0o755) }
        }
        try installation.machine.write("", to: logPath, mode: 0o644)
    }

    /// The path under which this node's programs, and they only, find `ownVolume`.
    public var volume: String { installation.volume ?? ownVolume }
    public var ownVolume: String { directory + "/volume" }

    /// A directory on this node's own disk, as the Postgres user's.
    public func makeDirectory(onVolume name: String) throws {
        try installation.machine.makeDirectory("\(ownVolume)/\(name)")
    }

    /// The words before a command line that put the own disk in its place for it, and the files `hosts` and
    /// `resolv.conf` and the directory for shared memory if the node's directory has them.
    private var withVolume: [String] {
        let files = ["hosts", "resolv.conf"].map { ("\(directory)/\($0)", "/etc/\($0)") }
        let mounts =
            (installation.volume.map { [(ownVolume, $0)] } ?? [])
            + (files + [(ownSharedMemory, "/dev/shm")]).filter { Files.exists($0.0) }
        if mounts.isEmpty { return [] }
        let script = "mount --bind \"$0\" \"$1\" && shift && exec \"$@\""
        return ["unshare", "--mount"] + mounts.flatMap { ["sh", "-c", script, $0.0, $0.1] }
    }

    public func write(_ configuration: NodeConfiguration) throws {
        try installation.machine.write(configuration.text, to: configurationPath)
    }

    /// Changes some settings in the file; the running agent is not told.
    public func configure(_ changes: [String: String?]) throws {
        var kept = (readText(configurationPath) ?? "").split(whereSeparator: \.isNewline).map(String.init)
        for (key, value) in changes.sorted(by: { $0.key < $1.key }) {
            kept.removeAll { $0.hasPrefix("\(key) = ") }
            if let value { kept.append("\(key) = '\(value)'") }
        }
        try installation.machine.write(kept.joined(separator: "\n") + "\n", to: configurationPath)
    }

    var programs: Programs { ownPrograms.withLock { $0 } ?? installation.programs }

    /// Installs the programs that this node starts from now on; running processes are not affected.
    public func install(_ built: Programs) throws {
        let directory = "\(directory)/bin-\(UInt32.random(in: 0 ... .max))"
        let copy = try built.copied(to: directory, installation.machine)
        ownPrograms.withLock { $0 = copy }
    }

    // MARK: The agent

    /// Starts the agent as the Postgres user, its output appended to the log.
    ///
    /// Linux shares the processor among sessions first, and each process of Postgres has its own. In this
    /// process's session all agents together would get as much as one backend.
    public func start() throws { try start(environment: [:]) }

    public func start(environment: [String: String]) throws {
        let machine = installation.machine
        let words =
            place.prefix + withVolume + machine.asPostgres
            + [programs["matriarchd"], "--config", configurationPath]
        lastStart.withLock { $0 = .current }
        let log = open(try outputPath(), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o644)
        if log < 0 { throw LabError("open \(logPath): \(errorText())") }
        defer { close(log) }
        try Registry.whileOpen {
            try agent.withLock { agent in
                if let agent, agent.exitIfEnded() == nil { throw LabError("\(name)'s agent runs already") }
                agent = try ChildProcess.spawn(
                    executable: try Tool.path(words[0]), arguments: Array(words.dropFirst()),
                    environment: Tool.variables(variables.merging(environment) { $1 }),
                    workingDirectory: "/", standardOutput: .descriptor(log), standardError: .descriptor(log),
                    ownSession: true)
            }
        }
    }

    /// Many nodes share this machine, so each is tuned as a small one unless its settings say otherwise.
    private var variables: [String: String] {
        var variables = [Processes.marker: directory + "/"]
        if Files.exists(preloadedLibrary) { variables["LD_PRELOAD"] = preloadedLibrary }
        if readText(configurationPath)?.contains("tuning_memory") != true {
            variables["MATRIARCH_TUNING_MEMORY"] = "512MB"
        }
        return variables
    }

    /// SIGTERM: the node hands over, stops Postgres and ends.
    @discardableResult
    public func stop(within limit: Duration = .seconds(60)) throws -> ChildProcess.Exit {
        try signalAgent(SIGTERM)
        return try waitForAgent(within: limit)
    }

    /// How long ago the agent was last started; nil when never.
    public var age: Duration? { lastStart.withLock { $0 }.map { Moment.current - $0 } }

    /// The agent as a process, while it is one.
    public var agentPID: Int32? {
        agent.withLock { agent in
            guard let agent, agent.exitIfEnded() == nil else { return nil }
            return agent.pid
        }
    }

    /// Set when the agent gave up by itself: it ended with a code other than 0, by no signal.
    public var agentGaveUp: ChildProcess.Exit? {
        agent.withLock { agent in
            guard case .status(let code)? = agent?.exitIfEnded(), code != 0 else { return nil }
            return .status(code)
        }
    }

    public func signalAgent(_ number: Int32) throws {
        try agent.withLock { agent in
            guard let agent, agent.exitIfEnded() == nil else {
                throw LabError("\(name)'s agent does not run")
            }
            try agent.signal(number)
        }
    }

    /// - Throws: when the agent still runs at the limit.
    public func waitForAgent(within limit: Duration) throws -> ChildProcess.Exit {
        let deadline = Moment.current + limit
        while true {
            let exit = try agent.withLock { agent in
                guard let agent else { throw LabError("\(name)'s agent was never started") }
                return agent.exitIfEnded()
            }
            if let exit { return exit }
            if .current > deadline {
                throw LabError("\(name)'s agent still runs after \(limit):\n\(logTail())")
            }
            pause(.milliseconds(10))
        }
    }

    // MARK: Looking

    /// What this node says of the cluster, over HTTP.
    public func view() throws -> ClusterView {
        let answer = try HTTPClient.get("/status", from: eyeAddress, port: 5500)
        if answer.status != 200 { throw LabError("GET /status of \(name): \(answer.status) \(answer.body)") }
        return try ClusterView(json: answer.body)
    }

    /// Runs statements in one new session, at this node's own Postgres unless another endpoint is given.
    ///
    /// - Returns: the last one's value.
    @discardableResult
    public func value(_ statements: String..., at endpoint: Endpoint? = nil) throws -> String? {
        try value(of: statements, at: endpoint)
    }

    public func value(of statements: [String], at endpoint: Endpoint? = nil) throws -> String? {
        let session = try Session(endpoint ?? database, within: .seconds(10))
        return try statements.map { try session.value($0, within: .seconds(60)) }.last ?? nil
    }

    public func get(_ path: String) throws -> HTTPClient.Answer {
        try HTTPClient.get(path, from: eyeAddress, port: 5500, within: .seconds(5))
    }

    /// Runs `matriarch` with this node's configuration, as the Postgres user.
    public func command(_ words: String..., within limit: Duration = .seconds(60)) throws -> Tool.Outcome {
        try command(words, within: limit)
    }

    public func command(_ words: [String], within limit: Duration = .seconds(60)) throws -> Tool.Outcome {
        try run([programs["matriarch"]] + words, within: limit)
    }

    /// As `command`, at a terminal whose input ends at once.
    public func commandAtTerminal(_ words: [String]) throws -> Tool.Outcome {
        let line = ([programs["matriarch"]] + words).map(\.shellWord).joined(separator: " ")
        // `run` appends the option for the configuration.
        return try run(["sh", "-c", #"exec script -qec "$0 $*" /dev/null </dev/null"#, line])
    }

    /// As `command`, for one that reads the node's files where those are on its `volume`.
    public func commandWithVolume(_ words: [String], within limit: Duration) throws -> Tool.Outcome {
        try runWithVolume([programs["matriarch"]] + words + ["--config", configurationPath], within: limit)
    }

    /// Runs any program as the Postgres user, with the node's own disk at `volume`.
    public func runWithVolume(_ words: [String], within limit: Duration) throws -> Tool.Outcome {
        try Tool.attempt(place.prefix + withVolume + installation.machine.asPostgres + words, within: limit)
    }

    /// Runs one of our programs with this node's configuration, as the Postgres user, to its end.
    public func run(_ words: [String], within limit: Duration = .seconds(60)) throws -> Tool.Outcome {
        var words = words
        words.insert(
            contentsOf: ["--config", configurationPath], at: words.firstIndex(of: "--") ?? words.count)
        return try Tool.attempt(place.prefix + installation.machine.asPostgres + words, within: limit)
    }

    public func log() -> String { readText(logPath) ?? "" }

    public func logTail(_ lines: Int = 15) -> String {
        log().split(whereSeparator: \.isNewline).suffix(lines).map { "  \($0)" }.joined(separator: "\n")
    }
}
