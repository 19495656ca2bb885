import Consensus
import FoundationEssentials
import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    /// Only the members' network is ever trusted, so a client that passes for a member shows.
    @Suite("Logins while the rules change", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct RuleChangeTests {
        private static let environment = ProcessInfo.processInfo.environment

        @Test(
            "A stranger never passes for a member when the line for the members comes or goes", .tags(.slow))
        func membersLine() throws {
            let wrong = try RuleStage.play { stage in
                for without in [RuleSet.passwords, nil] {
                    try stage.set(.membersTrusted)
                    try stage.set(without)
                    try stage.awaitDirectPath()
                }
            }
            #expect(wrong.isEmpty)
        }

        @Test("Random rules, with a switchover and a failover among them; SEED repeats a run", .tags(.slow))
        func randomRules() throws {
            let seed = Self.environment["SEED"].flatMap { UInt64($0) } ?? .random(in: 0...99999)
            var random = SeededRandom(seed: seed)
            let wrong = try RuleStage.play { stage in
                let cluster = stage.cluster
                for round in 1...24 {
                    let rules = try RuleSet.random(for: cluster, using: &random)
                    try stage.set(rules, on: cluster.nodes.randomElement(using: &random))
                    if Bool.random(using: &random) { stage.logins.awaitLogins() }
                    guard round == 8 || round == 16 else { continue }
                    let primary = try cluster.primary()
                    if round == 8 {
                        try primary.order("switchover", "--to", cluster.others(than: primary)[0].name)
                    } else {
                        try primary.losePower()
                        try cluster.until(.primary(isNot: primary.name), within: Arena.timeout)
                        try primary.returnPower()
                    }
                    try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                }
            }
            #expect(wrong.isEmpty, "SEED=\(seed)")
        }

        @Test(
            "The clients of a node whose agent misses the first rules are refused, and never trusted",
            .tags(.slow))
        func frozenAgent() throws {
            let wrong = try RuleStage.play { stage in
                let primary = try stage.cluster.primary()
                let away = stage.cluster.others(than: primary)[0]
                let login = "host=\(primary.address) port=5433 user=app dbname=postgres"
                func isMemberTrusted() throws -> Bool {
                    let place = ["nsenter", "--net", "--target", "\(try #require(away.agentPID))"]
                    return try Tool.attempt(place + [away.postgresBin + "/psql", "-wXc", "", login]).status
                        == 0
                }
                try stage.logins.change(to: RuleSet.membersTrusted.verdicts(in: stage.cluster)) {
                    try away.signal(SIGSTOP, .agent)
                    defer { #expect(throws: Never.self) { try away.signal(SIGCONT, .agent) } }
                    try primary.order("access", "set", "--yes", try stage.file(.membersTrusted))
                    #expect(try !isMemberTrusted())
                }
                try stage.cluster.until("the rules decide on that machine's own clients") {
                    try isMemberTrusted()
                }
            }
            #expect(wrong.allSatisfy { $0.hasPrefix("reject at") })
        }

        @Test(
            "It holds when the leader or the asked agent is of the earlier release", .tags(.versions),
            .enabled(if: environment["MATRIARCH_PREVIOUS"] != nil))
        func twoVersions() throws {
            let old = Programs(directory: try #require(Self.environment["MATRIARCH_PREVIOUS"]))
            let wrong = try RuleStage.play(programs: old) { stage in
                let (cluster, primary) = (stage.cluster, try stage.cluster.primary())
                let new = cluster.others(than: primary)[0]
                try new.stop()
                try new.install(Programs(directory: BuiltPrograms.directory))
                try new.start()
                try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                for asked in [new, primary] {
                    for without in [RuleSet.passwords, nil] {
                        try stage.set(.membersTrusted, on: asked)
                        try stage.awaitAliases()
                        try stage.set(without, on: asked)
                        try stage.awaitDirectPath()
                    }
                    guard asked.name == new.name else { continue }
                    try new.order("switchover", "--to", new.name)
                    try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                }
            }
            #expect(wrong.isEmpty)
        }
    }
}

/// Lines for the role `app`.
private struct RuleSet {
    struct Line {
        let network: String
        let method: String
        /// The nodes that the tests call from that network; nil for all.
        var nodes: [String]? = []
    }

    static let passwords = RuleSet(lines: [Line(network: "all", method: "scram-sha-256", nodes: nil)])
    static let membersTrusted = RuleSet(
        lines: [Line(network: "10.77.0.0/24", method: "trust")] + passwords.lines)

    let lines: [Line]

    var text: String {
        "host all postgres all scram-sha-256\n"
            + lines.map { "host all app \($0.network) \($0.method)\n" }.joined()
    }

    func verdicts(in cluster: Cluster) -> LoginStream.Verdicts {
        var verdicts = LoginStream.Verdicts()
        for name in cluster.nodes.map(\.name) {
            verdicts[name] = lines.first { $0.nodes?.contains(name) != false }?.method ?? "reject"
        }
        return verdicts
    }

    /// Nil stands for no rules. Half of the sets name no address.
    static func random(for cluster: Cluster, using random: inout SeededRandom) throws -> RuleSet? {
        func line(_ network: String, _ nodes: [String]?) throws -> Line {
            let method = ["password", "scram-sha-256", "reject"].randomElement(using: &random)
            return Line(network: network, method: try #require(method), nodes: nodes)
        }
        let last = try line("all", nil)
        let kind = Int.random(in: 0..<4, using: &random)
        if kind < 2 { return kind == 0 ? nil : RuleSet(lines: [last]) }
        // Each cable to the tests is a network of four addresses.
        var lines = try cluster.nodes.map { try line("\($0.eyeAddress)/30", [$0.name]) }
        lines.append(try line("\(cluster.nodes[0].eyeAddress)/24", nil))
        lines.append(Line(network: "127.0.0.0/8", method: "trust"))
        lines = Array(lines.shuffled(using: &random).prefix(Int.random(in: 0...4, using: &random)))
        return RuleSet(lines: [membersTrusted.lines[0]] + lines + [last])
    }
}

/// A cluster without rules under a stream of logins.
private struct RuleStage {
    let cluster: Cluster
    let logins: LoginStream

    /// - Returns: the logins that were decided wrongly.
    static func play(
        programs: Programs = Programs(directory: BuiltPrograms.directory), _ body: (RuleStage) throws -> Void
    ) throws -> [String] {
        let cluster = try Cluster(Cluster.Options(settings: ["lease_duration": "4s"]), programs: programs)
        defer { _ = try? cluster.destroy() }
        try cluster.start()
        try cluster.until(cluster.bearsALoss, within: Arena.timeout)
        try Session(try cluster.primary().database, within: Arena.timeout).run("create role app login")
        let logins = try LoginStream(cluster, under: RuleSet.passwords.verdicts(in: cluster))
        defer { logins.stop() }
        logins.awaitLogins()
        do { try body(RuleStage(cluster: cluster, logins: logins)) } catch {
            Issue.record("logs: \(try cluster.keepLogs())")
            throw error
        }
        logins.awaitLogins()
        return logins.stop()
    }

    func file(_ rules: RuleSet) throws -> String {
        let path = cluster.directory + "/rules.conf"
        try cluster.machine.write(rules.text, to: path)
        return path
    }

    func set(_ rules: RuleSet?, on node: ClusterNode? = nil) throws {
        let node = node ?? cluster.nodes[0]
        try logins.change(to: (rules ?? .passwords).verdicts(in: cluster)) {
            guard let rules else { return _ = try node.order("access", "reset", "--yes") }
            try node.order("access", "set", "--yes", try file(rules))
        }
    }

    func awaitAliases() throws {
        try cluster.until("all members have rules that name the members") {
            try cluster.nodes.allSatisfy {
                try $0.order("access", "show", "--effective").output.contains("10.77.0.0/24")
            }
        }
    }

    func awaitDirectPath() throws {
        let question = "select inet_client_addr() << '10.77.0.0/24'"
        try cluster.until("all proxies connect directly") {
            try cluster.entrances.allSatisfy { try Session($0, within: Arena.timeout).value(question) == "t" }
        }
    }
}
