import FoundationEssentials
import Lab
import Platform

/// Our proxy beside HAProxy and beside none, before the same Postgres, in turn.
struct ProxyBench {
    /// Rounds are short and many: what else this machine does changes from second to second.
    var runs = 3
    /// Only those loads that have it in their name.
    var wanted = ""
    private static let roundsPerRun = 4
    private static let length: Duration = .seconds(3)
    private static let timeout: Duration = .seconds(120)
    private static let idleSessions = 2000
    private static let copyMegabytes = 1024
    /// The values of `proxy_tls`. The loads use TLS, which HAProxy always passes through.
    private static let tlsModes = ["terminate", "passthrough"]

    /// The password `bench` after one round of hashing. The usual 4096 hide whatever a proxy adds to a login.
    private static let quickVerifier =
        "SCRAM-SHA-256$1:c2FsdA==$ZUnnPk8aWeixa3wWh35svwW0N8SjsDGxLKq8LJHuzJ0="
        + ":jJnJieFOaM8YSfHHCxh1xnF2A9Rr1ptSuCwcaUL7vTM="

    /// A way to Postgres, and who has to work for it.
    private struct Way {
        var name: String
        var endpoint: Endpoint
        var processes: [Processes.Entry] = []

        func processorSeconds() throws -> Double {
            try processes.map(Footprint.processorSeconds).reduce(0, +)
        }
    }

    private struct Load {
        var name: String
        /// What a greater figure means.
        var isRate: Bool
        var rounds: Int
        var measure: (Endpoint) throws -> (figure: Double, work: Double)
        var unit: String
    }

    func measure() throws {
        printLine("\nThe proxy on 5432 beside HAProxy and none at all, before one Postgres, in turn:")
        for mode in Self.tlsModes {
            let cluster = try start(nodes: 1, tls: mode)
            let node = try cluster.primary()
            let ours = Way(name: "ours", endpoint: node.entrance, processes: [try node.process(.relay)])
            try compare(ours, in: cluster)
        }
    }

    private func start(nodes: Int, tls mode: String) throws -> Cluster {
        printLine("\nWith proxy_tls = \(mode); the clients use TLS, and HAProxy passes it through:")
        ProcessUsage.raiseDescriptorLimit()
        let cluster = try Cluster(
            Cluster.Options(nodes: nodes, placement: .loopback, settings: ["proxy_tls": mode]))
        try cluster.start()
        return cluster
    }

    /// With rules that name an address a client of another node passes two of our proxies, and one HAProxy.
    func measureWithAddressRules() throws {
        printLine("\nAnother node's 5432 with address rules, beside HAProxy and no proxy at all, in turn:")
        for mode in Self.tlsModes { try measureWithAddressRules(in: try start(nodes: 2, tls: mode)) }
    }

    private func measureWithAddressRules(in cluster: Cluster) throws {
        try cluster.until(cluster.isWhole, within: Self.timeout)
        let primary = try cluster.primary()
        let other = cluster.others(than: primary)[0]
        let file = cluster.directory + "/rules.conf"
        let rules = "host all all 192.0.2.0/24 reject\nhost all all 127.0.0.0/8 scram-sha-256\n"
        try cluster.machine.write(rules, to: file)
        var outcome = try primary.command("access", "set", "--yes", file)
        try cluster.until("the rules are set", within: Self.timeout) {
            if outcome.status == 75 { outcome = try primary.command("access", "set", "--yes", file) }
            return outcome.status != 75
        }
        if outcome.status != 0 { throw LabError("access set: \(outcome.error)") }
        let seen = try Session(other.entrance, within: .seconds(30)).value(
            "select inet_client_addr() << '127.128.0.0/9'")
        if seen != "t" { throw LabError("the session does not come from an alias") }
        let proxies = [try other.process(.relay), try primary.process(.relay)]
        try compare(Way(name: "ours", endpoint: other.entrance, processes: proxies), in: cluster)
    }

    private func compare(_ ours: Way, in cluster: Cluster) throws {
        let node = try cluster.primary()
        let haproxy = try HAProxy("    server postgres \(node.address):5433", before: cluster)
        let ways = [
            Way(name: "direct", endpoint: node.database),
            Way(name: "HAProxy", endpoint: haproxy.endpoint, processes: [haproxy.process]), ours,
        ]
        let loads = loads.filter { wanted.isEmpty || $0.name.contains(wanted) }
        try PgBench.prepare(node.database, scale: 10)
        let session = try Session(node.database, within: .seconds(5))
        let megabytes = loads.contains { $0.name.contains("COPY") } ? Self.copyMegabytes : 0
        let rows = "generate_series(1, \(megabytes * 1024))"
        try session.run(
            "create table big as select repeat('x', 1020) as text from \(rows)", within: Self.timeout)
        try session.run("vacuum big", within: Self.timeout)
        try session.run("create role bench superuser login password '\(Self.quickVerifier)'")
        try session.run("alter system set max_connections = \(Self.idleSessions + 100)")
        // A standby stops replaying when the primary allows more connections than it does.
        for standby in cluster.others(than: node) {
            try Session(standby.database, within: .seconds(5)).run(
                "alter system set max_connections = \(Self.idleSessions + 100)")
        }
        for member in cluster.others(than: node) + [node] {
            let restart = try member.command("restart", member.name)
            if restart.status != 0 { throw LabError("restart: \(restart.error)") }
            try cluster.until(cluster.isWhole, within: Self.timeout)
        }
        if try cluster.primary().name != node.name { throw LabError("the primary has moved") }
        var table = Table([
            "", "direct", "HAProxy", "ours", "ours : HAProxy", "processor: HAProxy", "ours", "ours : HAProxy",
        ])
        for load in loads { table.add(try row(load, ways)) }
        printLine(table.text)
        for way in ways.dropFirst() { try measureIdle(way) }
        try cluster.destroy()
    }

    private var loads: [Load] {
        let reads = ["-S", "-M", "prepared"]
        let rounds = runs * Self.roundsPerRun
        func rate(_ options: [String], _ clients: Int) -> (Endpoint) throws -> (Double, Double) {
            { endpoint in
                let result = try PgBench.run(endpoint, options, clients: clients, for: Self.length)
                return (result.perSecond, result.transactions)
            }
        }
        return [
            Load(
                name: "reads, 16 clients", isRate: true, rounds: rounds,
                measure: rate(reads, 16), unit: "/s"),
            Load(
                name: "reads, 1 client", isRate: false, rounds: rounds,
                measure: { endpoint in
                    let result = try PgBench.run(endpoint, reads, clients: 1, for: Self.length)
                    return (result.milliseconds * 1000, result.transactions)
                }, unit: " µs"),
            Load(
                name: "a connection for each, 8 clients", isRate: true, rounds: rounds,
                measure: { endpoint in
                    var endpoint = endpoint
                    (endpoint.user, endpoint.password) = ("bench", "bench")
                    return try rate(["-S", "-C"], 8)(endpoint)
                }, unit: "/s"),
            Load(
                name: "COPY of 1 GB", isRate: true, rounds: rounds, measure: copy, unit: " MB/s"),
        ]
    }

    private func copy(_ endpoint: Endpoint) throws -> (Double, Double) {
        let start = Moment.current
        try endpoint.copyOut("big", within: Self.timeout)
        return (Double(Self.copyMegabytes) / (Moment.current - start).seconds, Double(Self.copyMegabytes))
    }

    /// Medians; the ratio is that of each round's two figures.
    private func row(_ load: Load, _ ways: [Way]) throws -> [String] {
        var figures: [[Double]] = ways.map { _ in [] }
        var costs: [[Double]] = ways.map { _ in [] }
        for round in 0..<load.rounds {
            // Nobody is always first.
            for place in ways.indices.map({ ($0 + round) % ways.count }) {
                let before = try ways[place].processorSeconds()
                let (figure, work) = try load.measure(ways[place].endpoint)
                let after = try ways[place].processorSeconds()
                figures[place].append(figure)
                costs[place].append((after - before) / work * 1e6)
            }
        }
        let ratios = zip(figures[1], figures[2]).map { load.isRate ? $1 / $0 : $0 / $1 }
        return [load.name] + figures.map { "\($0.median.rounded(toPlaces: 0))\(load.unit)" }
            + [ratios.spread] + costs.dropFirst().map { "\($0.median.rounded(toPlaces: 1)) µs" }
            + [zip(costs[2], costs[1]).map(/).spread]
    }

    private func measureIdle(_ way: Way) throws {
        let footprint = { try way.processes.map { Int(try Footprint.proportionalBytes($0)) }.reduce(0, +) }
        let before = try footprint()
        let sessions = try (0..<Self.idleSessions).map { _ in try Session(way.endpoint, within: .seconds(30))
        }
        let bytes = try footprint() - before
        let each = (Double(bytes) / Double(sessions.count) / 1024).rounded(toPlaces: 1)
        printLine("  \(way.name): \(each) kB for each of \(sessions.count) idle sessions without TLS")
    }

    /// How long after a new primary has opened writes come through the nodes' 5432 again.
    func measureReturns() throws {
        let cluster = try Cluster(Cluster.Options())
        try cluster.start()
        try cluster.until(cluster.isWhole, within: Self.timeout)
        try Writer.prepare(try cluster.primary().entrance)
        var gaps = Series()
        for _ in 0..<runs {
            try cluster.until(cluster.isWhole, within: Self.timeout)
            let old = try cluster.primary()
            let others = cluster.others(than: old)
            let writer = Writer(through: others.map(\.entrance))
            try writer.start()
            try cluster.until("writes pass") { writer.count > 100 }
            let start = Moment.current
            try old.losePower()
            try cluster.until(.primary(isNot: old.name), seenBy: others, within: Self.timeout)
            let count = writer.count
            try cluster.until("writes come back", within: Self.timeout) { writer.count > count + 50 }
            writer.stop()
            let back = Date.now - (Moment.current - writer.longestGap(since: start).until).seconds
            gaps.add(.seconds(back.timeIntervalSince(try opening(seenBy: others[0]))))
            try old.returnPower()
        }
        printLine("  from the new primary's opening to the first write of an old client: \(gaps)")
        let endpoint = try cluster.primary().database
        let start = Moment.current
        for _ in 0..<10 {
            try Session(endpoint, within: .seconds(5)).run(
                "insert into \(SingleWriterWatch.table) values ('bench')")
        }
        let plain = (Moment.current - start) / 10
        printLine("  a new session and its write at the primary itself take \(plain.forPeople)")
        try cluster.destroy()
    }

    /// When the newest primary opened, by the wall clock.
    private func opening(seenBy node: ClusterNode) throws -> Date {
        struct Event: Decodable {
            var kind: String
            var time: String
        }
        let told = try node.command("events", "--json").output
        let events = try told.split(separator: "\n").map { line in
            try JSONDecoder().decode(Event.self, from: Data(line.utf8))
        }
        guard let last = events.last(where: { $0.kind == "open" }) else {
            throw LabError("no opening: \(told)")
        }
        return try Date.ISO8601FormatStyle(includingFractionalSeconds: true).parse(last.time)
    }
}
