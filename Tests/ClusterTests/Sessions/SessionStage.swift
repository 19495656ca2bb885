import Glibc
import Lab
import Platform
import Synchronization
import TestSupport
import Testing

/// A cluster that keeps sessions, with a role `app` that owns the table `notes`.
struct SessionStage {
    let cluster: Cluster
    private let root: String

    /// Runs a test while the arena's writers write, and holds them to having lost nothing.
    static func run(
        spares: Int = 0, settings: [String: String] = [:], _ body: (SessionStage) throws -> Void
    ) throws {
        let all = settings.merging(["proxy_sessions": "keep"]) { given, _ in given }
        let cluster = try Arena.makeCluster(spares: spares, lease: .seconds(4), settings: all)
        try Arena.trial(on: cluster, once: .counted(2)) { cluster, trial in
            try body(try SessionStage(cluster))
            try trial.expectNothingLost()
        }
    }

    private init(_ cluster: Cluster) throws {
        (self.cluster, root) = (cluster, cluster.directory + "/root.pem")
        try cluster.machine.write(try cluster.primary().order("certificate", "authority").output, to: root)
        try administer(
            "create role app login password 'secret'", "create role reader", "grant reader to app",
            "create table notes (id serial, text text)", "alter table notes owner to app",
            "grant all on schema public to app")
    }

    /// Runs statements as the superuser, in a session that ends at once.
    @discardableResult
    func administer(_ statements: String...) throws -> String? {
        try cluster.primary().value(of: statements)
    }

    /// By default with TLS, a verified name and channel binding.
    func endpoint(_ node: ClusterNode, user: String = "app", _ parameters: [String: String] = [:]) -> Endpoint
    {
        var endpoint = node.entrance
        if user != endpoint.user { (endpoint.user, endpoint.password) = (user, "secret") }
        endpoint.rootCertificate = root
        let strict = ["host": "localhost", "sslmode": "verify-full", "channel_binding": "require"]
        endpoint.parameters = strict.merging(parameters) { $1 }
        return endpoint
    }

    static let plain = ["sslmode": "disable", "channel_binding": "disable"]

    func open(_ node: ClusterNode, user: String = "app", _ parameters: [String: String] = [:]) throws
        -> Session
    {
        try Session(endpoint(node, user: user, parameters), within: Arena.timeout)
    }

    func switchOver() throws {
        let old = try cluster.primary()
        try old.order("switchover")
        try cluster.until(.primary(isNot: old.name), within: Arena.timeout)
    }

    /// Has a node's proxy execute its program anew, as an upgrade does.
    func replaceProxy(of node: ClusterNode) throws {
        let count = { node.log().ranges(of: "is restarting in place").count }
        let before = count()
        try node.signal(SIGUSR2, .relay)
        try cluster.until("\(node.name)'s proxy is replaced", within: Arena.timeout) { count() > before }
    }

    /// Runs a program of `Tests/Drivers` on the first node's port, and takes each step when it is ready.
    func play(_ program: String, _ steps: [() throws -> Void]) throws {
        let (home, directory) = (cluster.nodes[0], try TemporaryDirectory("clients"))
        let way = home.entrance
        let words = [
            "/usr/bin/python3", "\(SourceTree.root)/Tests/Drivers/\(program)", directory.path,
            "host=\(way.address) user=\(way.user) password=\(way.password) dbname=postgres",
        ]
        let isOver = SharedValue(false)
        let clients = try Beside {
            defer { isOver.value = true }
            return try Tool.attempt(words, within: .seconds(400))
        }
        for (number, step) in steps.enumerated() {
            try cluster.until("the clients are ready", within: Arena.timeout) {
                isOver.value || access(directory.file("ready \(number)"), F_OK) == 0
            }
            try step()
            try directory.write("", to: "done \(number)")
        }
        let outcome = try clients.value()
        #expect(outcome.status == 0, "\(outcome.output)\(outcome.error)\(home.logTail())")
    }

    /// Sessions through all nodes, which have been idle long enough to be parked.
    func crowd(_ count: Int, user: String = "app", after statement: String) throws -> [Session] {
        let sessions = try (0..<count).map {
            try open(cluster.nodes[$0 % 3], user: user, $0 % 2 == 0 ? [:] : Self.plain)
        }
        for session in sessions { try session.run(statement) }
        pause(.seconds(1))
        return sessions
    }

    /// The sum of a metric over all nodes.
    func metric(_ name: String, label: String = "") throws -> Int {
        try cluster.nodes.flatMap { try $0.get("/metrics").body.split(separator: "\n") }
            .filter { $0.hasPrefix(name + "{") && $0.contains(label + "} ") }.compactMap {
                $0.split(separator: " ").last.flatMap { Int($0) }
            }
            .reduce(0, +)
    }
}

extension Cluster {
    /// Sessions then hop to the proxy beside the primary.
    func setRulesThatNameAddresses() throws {
        let rules = directory + "/rules.conf"
        try machine.write("host all all 192.0.2.0/24 reject\nhost all all all scram-sha-256\n", to: rules)
        try primary().order("access", "set", rules, "--yes")
    }

    /// Begins a switchover, and returns once clients are held.
    func beginDrain() throws {
        let old = try primary()
        try old.order("switchover", "--no-wait")
        try until(Condition("the drain has begun") { !$0.writable }, seenBy: [old], within: Arena.timeout)
    }
}

extension Session {
    /// The value of a statement, or the text of the error with which the session has ended.
    func outcome(of statement: String) throws -> String {
        do { return try value(statement, within: Arena.timeout) ?? "null" } catch {
            guard case .broken(let why) = error else { throw error }
            return "ended: " + why
        }
    }
}

/// Work on a thread of its own, whose sessions no other thread uses meanwhile.
final class Beside<Value>: @unchecked Sendable {
    private let work: () throws -> Value
    private var result: Result<Value, any Error>?
    private var thread: Thread?

    init(_ work: @escaping () throws -> Value) throws {
        self.work = work
        thread = try Thread.start(name: "beside") { [self] in result = Result { try self.work() } }
    }

    func value() throws -> Value {
        thread.take()?.join()
        return try #require(result).get()
    }
}
