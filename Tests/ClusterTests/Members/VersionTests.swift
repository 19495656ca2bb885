import FoundationEssentials
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    /// This code together with the last release, whose programs are in `MATRIARCH_PREVIOUS`.
    @Suite("Two versions", .tags(.versions), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct VersionTests {
        static let previous = ProcessInfo.processInfo.environment["MATRIARCH_PREVIOUS"]
        static let hint: Comment =
            "the programs of the last release are not named: `make versions` builds them and runs this"
        private static let settings = ["lease_duration": "\(Int(Arena.lease.seconds))s"]

        @Test(
            "Node by node to the new version and back, with switchovers and failovers; nothing is lost",
            .enabled(if: previous != nil, hint))
        func rolling() throws {
            let old = try Build(in: try #require(Self.previous))
            let new = try Build(in: BuiltPrograms.directory)
            try #require(old.version != new.version, "both sets of programs are \(new.version)")
            let cluster = try Cluster(Cluster.Options(settings: Self.settings), programs: old.programs)
            try Arena.trial(on: cluster, once: cluster.bearsALoss) { cluster, trial in
                let upgrade = Upgrade(cluster: cluster, trial: trial)
                for node in cluster.nodes { try upgrade.untilAllSee(node, run: old) }
                try upgrade.roll(from: old, to: new)
                let settings = try cluster.nodes[0].order("config", "show").output
                #expect(settings.contains(#/proxy_tls\W+terminate/#), "\(settings)")
                try upgrade.roll(from: new, to: old)
            }
        }

        @Test(
            "The document is migrated when the last member is upgraded, and chosen settings stay",
            .enabled(if: previous != nil, hint))
        func migration() throws {
            let old = try Build(in: try #require(Self.previous))
            let new = try Build(in: BuiltPrograms.directory)
            let settings = Self.settings.merging(["proxy_tls": "passthrough"]) { $1 }
            let cluster = try Cluster(Cluster.Options(settings: settings), programs: old.programs)
            try Arena.trial(on: cluster, once: cluster.bearsALoss) { cluster, trial in
                let upgrade = Upgrade(cluster: cluster, trial: trial)
                let isMigrated = { cluster.nodes.contains { $0.log().contains("rule=migrate-document") } }
                try cluster.nodes[0].order("config", "set", "lease_expiry=stop")
                for node in cluster.nodes {
                    #expect(!isMigrated())
                    try upgrade.install(new, on: node)
                }
                try cluster.until("the document is migrated", within: Arena.timeout, isMigrated)
                for node in cluster.nodes {
                    let shown = try node.order("config", "show").output
                    #expect(shown.contains(#/proxy_tls\W+passthrough/#), "\(shown)")
                    #expect(shown.contains(#/lease_expiry\W+stop/#), "\(shown)")
                }
            }
        }

        @Test(
            "A proxy member joins a cluster of the last release, and gets no vote",
            .enabled(if: previous != nil, hint))
        func proxyMember() throws {
            let old = Programs(directory: try #require(Self.previous))
            let cluster = try Cluster(
                Cluster.Options(nodes: 2, spares: 1, settings: Self.settings), programs: old)
            let proxy = cluster.spares[0]
            try proxy.install(Programs(directory: BuiltPrograms.directory))
            try proxy.configure(["node_kind": "proxy"])
            try Arena.trial(on: cluster, once: cluster.isWhole) { cluster, _ in
                try proxy.start()
                let serves = Condition("the proxy serves") { $0.member(proxy.name)?.serving == true }
                try cluster.until(serves, within: Arena.timeout)
                try proxy.order("switchover")
                #expect(try proxy.value("select pg_is_in_recovery()", at: proxy.entrance) == "f")
                #expect(try cluster.until(cluster.isWhole).member(proxy.name)?.voter == false)
            }
        }

        @Test(
            "Kept sessions move between primaries and through proxies of both versions",
            .enabled(if: previous != nil, hint))
        func keptSessions() throws {
            let old = Programs(directory: try #require(Self.previous))
            try SessionStage.run { stage in
                let (cluster, former) = (stage.cluster, stage.cluster.nodes[2])
                #expect(try former.stop(within: Arena.timeout) == .status(0))
                try former.install(old)
                try former.start()
                try cluster.until(cluster.bearsALoss, seenBy: [former], within: Arena.timeout)
                try cluster.until("its proxy serves") { (try? stage.open(former)) != nil }
                let sessions = try stage.crowd(81, after: "prepare p as select current_setting('app.tenant')")
                for session in sessions { try session.run("set app.tenant = 7") }
                func expectKept(_ used: [Session]) throws {
                    let outcomes = Set(try used.map { try $0.outcome(of: "execute p") })
                    try #require(outcomes == ["7"], "\(former.logTail(25))")
                }
                let next = cluster.others(than: try cluster.primary()).filter { $0.name != former.name }
                for target in [next[0], former, next[0]] {
                    try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                    try former.order("switchover", "--to", target.name)
                    // Every other session stays unused, and so takes its statement along unparsed.
                    try expectKept(stride(from: 0, to: sessions.count, by: 2).map { sessions[$0] })
                }
                try expectKept(sessions)
            }
        }

        @Test(
            "Founders of the last release and of this one begin a cluster, and rotate a password in it",
            .enabled(if: previous != nil, hint))
        func founders() throws {
            let old = Programs(directory: try #require(Self.previous))
            let new = Programs(directory: BuiltPrograms.directory)
            let cluster = try Cluster(Cluster.Options(settings: Self.settings), programs: new)
            try cluster.nodes[2].install(old)
            try Arena.trial(on: cluster, once: cluster.bearsALoss) { cluster, trial in
                try cluster.nodes[0].order("password", "rotate", "replication")
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        @Test(
            "Among voters of the last release a primary is suspended, and nothing is lost",
            .enabled(if: previous != nil, hint), arguments: [Stall.network, .standbys])
        func suspension(_ stall: Stall) throws {
            let old = try Build(in: try #require(Self.previous))
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                let (upgrade, primary) = (Upgrade(cluster: cluster, trial: trial), try cluster.primary())
                for node in cluster.others(than: primary) { try upgrade.install(old, on: node) }
                try cluster.suffer(stall, for: Arena.lease * 2, primary: primary)
                try upgrade.untilRepaired()
                #expect(primary.log().contains("event=suspended"))
            }
        }

        @Test(
            "The leadership moves to a region of the last release, and back",
            .enabled(if: previous != nil, hint))
        func region() throws {
            let old = Programs(directory: try #require(Self.previous))
            var options = Cluster.Options(nodes: 6, settings: Self.settings)
            options.regions = ["scl", "scl", "scl", "ams", "ams", "ams"]
            let cluster = try Cluster(options, programs: Programs(directory: BuiltPrograms.directory))
            for node in cluster.nodes[3...] { try node.install(old) }
            try Arena.trial(on: cluster, once: cluster.isWhole) { cluster, trial in
                for region in ["ams", "scl"] {
                    try cluster.nodes[4].order("region", "move", region, within: .seconds(150))
                    try trial.writesGoOn()
                    try cluster.until(cluster.isWhole, within: Arena.timeout)
                    #expect(try cluster.until(.writable).primaryRegion == region)
                }
                let status = try cluster.nodes[0].command("status", "--json").output
                #expect(status.contains(#/"tls" ?: ?"required"/#), "\(status)")
                try trial.expectNothingLost()
            }
        }
    }
}

/// The programs of one version.
private struct Build {
    let programs: Programs
    /// As `agent_version` shows it.
    let version: String

    init(in directory: String) throws {
        programs = Programs(directory: directory)
        let words = try Tool.run([programs["matriarchd"], "--version"]).split(whereSeparator: \.isWhitespace)
        version = String(try #require(words.last))
    }
}

/// The steps of a change of version on a cluster of three under load.
private struct Upgrade {
    let cluster: Cluster
    let trial: Trial

    /// A member that is alone with its version can only be succeeded by the other version. So each direction
    /// has a switchover and a failover from either version to the other.
    func roll(from before: Build, to after: Build) throws {
        let (first, second, last) = (cluster.nodes[0], cluster.nodes[1], cluster.nodes[2])
        try lead(last)
        try install(after, on: first)
        try lead(first)
        try lose(first)

        try install(after, on: second)
        try untilAllSee(last, run: before)
        try lead(second)
        try lead(last)
        try lose(last)

        // The last agent is replaced while its Postgres is the primary.
        try lead(last)
        try install(after, on: last)
        // Guard and proxy outlive an agent. After a restart of its node, nothing of the other version runs.
        for node in [last, second] { try restart(node) }
        for node in cluster.nodes { try untilAllSee(node, run: after) }
    }

    /// As a package does: the agent is replaced; guard, proxy and Postgres go on.
    func install(_ build: Build, on node: ClusterNode) throws {
        try node.install(build.programs)
        try node.kill(.agent)
        try node.start()
        try untilAllSee(node, run: build)
        try untilRepaired()
    }

    private func restart(_ node: ClusterNode) throws {
        #expect(try node.stop(within: Arena.timeout) == .status(0))
        try node.start()
        try untilRepaired()
    }

    private func lead(_ node: ClusterNode) throws {
        if try cluster.primary(within: Arena.timeout).name == node.name { return }
        try node.order("switchover", "--to", node.name)
        try cluster.until(.primary(is: node.name), within: Arena.timeout)
        try untilRepaired()
    }

    private func lose(_ primary: ClusterNode) throws {
        try primary.losePower()
        try cluster.until(
            .primary(isNot: primary.name), seenBy: cluster.others(than: primary), within: Arena.timeout)
        try trial.writesGoOn()
        try primary.returnPower()
        try untilRepaired()
    }

    /// Each node is asked until it answers: before that, the others may tell of the agent that it had before.
    func untilRepaired() throws {
        for node in cluster.nodes {
            try cluster.until(cluster.bearsALoss, seenBy: [node], within: Arena.timeout)
        }
        try cluster.until(cluster.isSettled, within: Arena.timeout)
        try trial.writesGoOn()
        try trial.expectNothingLost()
    }

    func untilAllSee(_ node: ClusterNode, run build: Build) throws {
        for observer in cluster.nodes {
            try cluster.until(cluster.isWhole, seenBy: [observer], within: Arena.timeout)
            try cluster.until(
                "\(observer.name) sees \(node.name) run \(build.version)", within: Arena.timeout
            ) {
                let body = Data(try observer.get("/status").body.utf8)
                let members = try JSONDecoder().decode(Versions.self, from: body).members
                return members.contains { $0.name == node.name && $0.version == build.version }
            }
        }
    }
}

/// What `GET /status` says of the agents' versions.
private struct Versions: Decodable {
    struct Member: Decodable {
        let name: String
        let version: String?

        enum CodingKeys: String, CodingKey {
            case name
            case version = "agent_version"
        }
    }

    let members: [Member]
}
