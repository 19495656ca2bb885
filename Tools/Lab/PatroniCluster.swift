public import Platform

/// Patroni with an etcd on each of its machines.
public final class PatroniCluster: Rival {
    public struct Settings {
        public var ttl = 30
        public var loopWait = 10
        public var retryTimeout = 10
        /// A crashed primary is not restarted, and standbys reconnect as often as Matriarch's.
        public var isEager = false
        /// `synchronous_mode`: false, true or quorum.
        public var synchronousMode = "false"
        public var isStrict = false
        public var parameters: [String: String] = [:]
        /// Postgres gets a certificate with the same kind of key as Matriarch's. Its standbys then use TLS
        /// too.
        public var hasTLS = false
        /// Data that Patroni did not create may have another role for replication.
        public var replication = (role: "replicator", password: LabSecrets.replicationPassword)

        /// As Patroni comes.
        public init() {}

        /// Synchronous mode, with a round each second and limits that a busy machine keeps.
        public static var synchronous: Settings {
            var settings = Settings()
            (settings.loopWait, settings.synchronousMode) = (1, "true")
            return settings
        }

        /// The shortest timers that Patroni allows, and a failover right after a crash.
        public static var quick: Settings {
            var settings = Settings()
            (settings.ttl, settings.loopWait, settings.retryTimeout) = (20, 1, 3)
            settings.isEager = true
            return settings
        }

        /// As `quick`, and no acknowledged write is lost.
        public static var safest: Settings {
            var settings = quick
            (settings.synchronousMode, settings.isStrict) = ("quorum", true)
            return settings
        }
    }

    public let machines: BareMachines
    public let agent = "patroni"
    private let settings: Settings
    private let programs: String

    /// Where `scripts/fetch/patroni` puts the programs of the newest release.
    public static let newest = "/var/cache/matriarch-test/patroni/bin"

    /// Starts etcd, and no Patroni yet.
    ///
    /// - Parameter programs: the directory of `patroni` and `patronictl`.
    public init(_ settings: Settings, on machines: BareMachines, programs: String = "/usr/bin") throws {
        (self.settings, self.machines, self.programs) = (settings, machines, programs)
        for machine in machines.all { try PatroniCluster.startEtcd(on: machine, of: machines.all) }
    }

    /// Starts Patroni on all machines; any of them may become the primary.
    @discardableResult
    public func start() throws -> PatroniCluster {
        for member in machines.all.indices { try start(member) }
        return self
    }

    /// Starts Patroni on one machine, for the first time or again.
    ///
    /// - Parameter data: a data directory that Patroni takes over; nil for the machine's own.
    public func start(_ member: Int, data: String? = nil) throws {
        let machine = machines.all[member]
        let parameters =
            settings.parameters.map { "\($0): \($1)" }
            + (settings.isEager ? ["wal_retrieve_retry_interval: 100ms"] : [])
        if settings.hasTLS { try Self.makeCertificate(on: machine) }
        try machine.write(
            try Checkout.read("benchmarks/compare/patroni.yml"),
            [
                "NAME": machine.name, "ADDRESS": machine.address, "DIRECTORY": machine.directory,
                "DATA": data ?? machine.dataDirectory, "BIN": machine.postgresBin,
                "ETCD": machines.all.map { "\($0.address):2379" }.joined(separator: ","),
                "TTL": "\(settings.ttl)", "LOOP": "\(settings.loopWait)",
                "RETRY": "\(settings.retryTimeout)",
                "START": settings.isEager ? "primary_start_timeout: 0" : "",
                "PARAMETERS": "parameters: {\(parameters.joined(separator: ", "))}",
                "SYNCHRONOUS": settings.synchronousMode, "STRICT": "\(settings.isStrict)",
                "SSL": settings.hasTLS ? "on" : "off", "PASSWORD": LabSecrets.operatorPassword,
                "REPLICATOR": settings.replication.role, "REPLICATION": settings.replication.password,
            ], to: "patroni.yml")
        try machine.serve(programs + "/patroni", configuration(of: member))
    }

    private static func makeCertificate(on machine: BareMachine) throws {
        try machine.run(
            "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc",
            "-subj",
            "/CN=\(machine.name)", "-keyout", "server.key", "-out", "server.pem")
    }

    /// Starts HAProxy on one machine, where it checks the members' roles once a second.
    ///
    /// - Returns: The endpoint at which HAProxy leads to the primary, and HAProxy's process.
    public func startHAProxy(on member: Int) throws -> (endpoint: Endpoint, process: Processes.Entry) {
        let machine = machines.all[member]
        let servers = machines.all.map { "server \($0.name) \($0.address):5432 check port 8008" }
        try machine.write(
            try Checkout.read("benchmarks/compare/haproxy.cfg"),
            ["SERVERS": servers.joined(separator: "\n    ")],
            to: "haproxy.cfg")
        try machine.serve(try Tool.path("haproxy"), "-db", "-f", "haproxy.cfg")
        var endpoint = machine.endpoint
        endpoint.port = 5000
        // HAProxy takes every server for the primary until its first checks have failed.
        try until("HAProxy leads only to the primary", within: .seconds(60)) {
            machines.all.allSatisfy { _ in
                (try? Session(endpoint, within: .seconds(1)).value("select pg_is_in_recovery()")) == "f"
            }
        }
        guard
            let process = machine.processes.first(where: {
                Processes.executable($0.pid).hasSuffix("/haproxy")
            })
        else {
            throw LabError("HAProxy does not run on \(machine.name)")
        }
        return (endpoint, process)
    }

    public func configuration(of member: Int) -> String { machines.all[member].directory + "/patroni.yml" }

    /// Runs `patronictl`.
    @discardableResult
    public func control(_ words: [String], on member: Int = 0) throws -> String {
        try machines.all[member].run(
            [programs + "/patronictl", "-c", configuration(of: member)] + words, within: .seconds(600))
    }

    /// Waits until commits wait for a standby.
    public func untilSynchronous(_ primary: Int) throws {
        let question = "select count(*) from pg_stat_replication where sync_state = 'sync'"
        try until("Patroni has a synchronous standby", within: .seconds(120)) {
            try Session(endpoints[primary], within: .seconds(10)).value(question) == "1"
        }
    }

    /// Patroni has recorded that every standby streams, and in quorum mode that each counts.
    public func isReady(primary: Int) -> Bool {
        let url = "http://\(machines.all[primary].address):8008/cluster"
        guard let said = try? machines.all[primary].run("curl", "-sm", "1", url) else { return false }
        return said.ranges(of: #""state": "streaming""#).count == machines.all.count - 1
            && (settings.synchronousMode != "quorum" || !said.contains(#""role": "replica""#))
    }

    private static func startEtcd(on machine: BareMachine, of all: [BareMachine]) throws {
        let peers = all.map { "\($0.name)=http://\($0.address):2380" }.joined(separator: ",")
        try machine.serve(
            "/usr/bin/etcd", "--name", machine.name, "--data-dir", machine.directory + "/etcd",
            "--listen-peer-urls", "http://\(machine.address):2380",
            "--initial-advertise-peer-urls", "http://\(machine.address):2380",
            "--listen-client-urls", "http://\(machine.address):2379",
            "--advertise-client-urls", "http://\(machine.address):2379", "--initial-cluster", peers)
    }

    public func switchOver(from member: Int) throws {
        // It ends with 0 also when it finds no candidate, as before a standby has become synchronous, and
        // when it gives up waiting for a switchover that goes on.
        try until("Patroni switches over", within: .seconds(60)) {
            let said = try control(["switchover", "--force"], on: member)
            return said.contains("Successfully switched over") || said.contains("status unknown")
        }
    }
}
