internal import FoundationEssentials
internal import Glibc
internal import Platform
internal import Synchronization

/// A machine without Matriarch, for somebody else's programs, with the same cables as a node of a cluster.
public final class BareMachine: Sendable {
    public let name: String
    /// By which the machines know each other.
    public let address: String
    /// By which we reach it.
    public let eyeAddress: String
    /// The Postgres user's; all that the machine keeps when it loses its power.
    public let directory: String
    private let network: Network
    private let port: Network.Port
    private let machine: Machine
    private let services = Mutex<[Service]>([])
    private let exported = Mutex<[String: String]>([:])

    private struct Service {
        let program: String
        var words: [String]
        var process: ChildProcess?

        /// Until then a killed program passes for alive with whoever reads its pid file.
        func reap() { _ = process?.wait() }
    }

    fileprivate init(
        name: String, directory: String, _ port: Network.Port, _ network: Network, _ machine: Machine
    )
        throws
    {
        self.name = name
        self.directory = directory
        (address, eyeAddress) = (port.address, port.eyeAddress)
        (self.port, self.network, self.machine) = (port, network, machine)
        try machine.makeDirectory(self.directory)
    }

    public var postgresBin: String { machine.postgresBin }
    public var dataDirectory: String { directory + "/data" }

    /// Port 5432, as `postgres` with the password that a cluster has.
    public var endpoint: Endpoint {
        Endpoint(node: name, address: eyeAddress, port: 5432, password: LabSecrets.operatorPassword)
    }

    /// The end of what its services said.
    public var logTail: String {
        (readText(logPath) ?? "").split(whereSeparator: \.isNewline).suffix(20).joined(separator: "\n")
    }

    private var logPath: String { directory + "/services.log" }
    private var prefix: [String] { Network.inside(port.namespace) + machine.asPostgres }
    private var environment: [String: String] {
        exported.withLock { $0 }.merging([Processes.marker: directory + "/"]) { $1 }
    }

    private var marks: Processes.Marks {
        Processes.Marks(
            directory: directory, networkNamespaces: network.namespaceInode(port).map { [$0] } ?? [])
    }

    var processes: [Processes.Entry] { Processes.belonging(to: marks) }

    /// Sets a variable for every program that starts here from now on.
    public func export(_ name: String, _ value: String) { exported.withLock { $0[name] = value } }

    /// Writes a file of the machine's, with `@WORDS@` of the template replaced.
    public func write(_ template: String, _ values: [String: String], to name: String) throws {
        let text = values.reduce(template) { $0.replacing("@\($1.key)@", with: $1.value) }
        try machine.write(text, to: "\(directory)/\(name)")
    }

    /// Runs a command there as the Postgres user, to its end.
    @discardableResult
    public func run(_ words: String..., within limit: Duration = .seconds(120)) throws -> String {
        try run(words, within: limit)
    }

    @discardableResult
    public func run(_ words: [String], within limit: Duration = .seconds(120)) throws -> String {
        let outcome = try Tool.attempt(
            prefix + words, environment: environment, directory: directory, within: limit)
        if outcome.status == 0 { return outcome.output }
        throw LabError("\(name): `\(words.joined(separator: " "))`: \(outcome.error)\(outcome.output)")
    }

    /// Starts a program that belongs to this machine: each return of the power starts it again.
    ///
    /// - Parameters:
    ///   - condition: a line of shell; the program starts once that succeeds.
    ///   - hasOwnIPC: its System V semaphores end with it, as they do with a real machine's power.
    public func serve(_ words: String..., after condition: String? = nil, hasOwnIPC: Bool = false) throws {
        let wait =
            condition.map { ["sh", "-c", "until \($0); do sleep 0.05; done; exec \"$@\"", "sh"] } ?? []
        let all = (hasOwnIPC ? ["unshare", "--ipc"] : []) + prefix + wait + words
        try services.withLock { $0.append(Service(program: words[0], words: all, process: try spawn(all))) }
    }

    private func spawn(_ all: [String]) throws -> ChildProcess {
        let log = open(logPath, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o644)
        if log < 0 { throw LabError("open \(logPath): \(errorText())") }
        defer { close(log) }
        return try Registry.whileOpen {
            try ChildProcess.spawn(
                executable: try Tool.path(all[0]), arguments: Array(all.dropFirst()),
                environment: Tool.variables(environment), workingDirectory: directory,
                standardOutput: .descriptor(log), standardError: .descriptor(log))
        }
    }

    /// SIGTERM to the service that runs this program, which then no longer belongs to the machine.
    public func stopService(_ program: String) throws {
        try withService(program) { service in
            try service.process?.signal(SIGTERM)
            try until("\(program) ends on \(name)", within: .seconds(90)) {
                service.process?.exitIfEnded() != nil
            }
        }
        services.withLock { $0.removeAll { $0.program.hasSuffix("/" + program) } }
    }

    private func withService(_ program: String, _ body: (inout Service) throws -> Void) throws {
        try services.withLock { services in
            guard let index = services.firstIndex(where: { $0.program.hasSuffix("/" + program) }) else {
                throw LabError("\(name) has no service \(program)")
            }
            try body(&services[index])
        }
    }

    // MARK: Faults

    /// SIGKILL to the parent of all processes of Postgres.
    public func killPostmaster() throws {
        guard let postmaster = Processes.head(of: marks, running: "postgres") else {
            throw LabError("\(name) has no Postgres running")
        }
        Processes.signal(SIGKILL, postmaster)
    }

    /// Cables first, then every process, as in `ClusterNode.losePower`.
    public func losePower() throws {
        try network.cut(port, .powerless)
        try Processes.killAll(marks)
        services.withLock { $0.forEach { $0.reap() } }
    }

    public func returnPower() throws {
        try heal()
        try services.withLock { services in
            for index in services.indices { services[index].process = try spawn(services[index].words) }
        }
    }

    /// From its peers, not from us.
    public func isolate() throws { try network.cut(port, .everything) }

    public func heal() throws { try network.heal(port) }
}

/// Some machines without Matriarch and the switch between them; for root. Unless they are a
/// cluster's, they go when this does.
public final class BareMachines: Sendable {
    public let all: [BareMachine]
    let network: Network
    /// Nil when the machines are a cluster's.
    private let claim: Claim?

    /// The machines of a cluster's nodes, in their order. Their files are in `former` in each node's
    /// directory, and their processes end with the cluster.
    ///
    /// - Parameter spares: those of its spare nodes instead.
    public init(of cluster: Cluster, spares: Bool = false) throws {
        guard let network = cluster.network else { throw LabError("only namespaces can run another manager") }
        let ports = network.ports.dropFirst(spares ? cluster.nodes.count : 0)
        all = try zip(spares ? cluster.spares : cluster.nodes, ports).map { node, port in
            try BareMachine(
                name: node.name, directory: node.directory + "/former", port, network, cluster.machine)
        }
        (self.network, claim) = (network, nil)
    }

    public init(_ count: Int) throws {
        let machine = try Machine()
        let claim = try Registry.claim(machine)
        do {
            let network = try Network(tag: claim.tag, nodes: count)
            all = try network.ports.enumerated().map { index, port in
                let name = "pg\(index + 1)"
                return try BareMachine(
                    name: name, directory: "\(claim.directory)/\(name)", port, network, machine)
            }
            (self.network, self.claim) = (network, claim)
        } catch {
            try? Registry.release(claim)
            throw error
        }
    }

    deinit { if let claim { try? Registry.release(claim) } }
}
