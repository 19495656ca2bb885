import Lab
import Platform

/// What `proxy_sessions = keep` costs: in throughput, in memory, and in a switchover. All clients use TLS.
struct SessionBench {
    let runs: Int
    private static let timeout = Duration.seconds(120)
    private static let (idleSessions, busySessions) = (1000, 50)

    func measure() throws {
        ProcessUsage.raiseDescriptorLimit()
        let cluster = try Cluster(Cluster.Options(placement: .loopback))
        try cluster.start()
        try cluster.until(cluster.bearsALoss, within: Self.timeout)
        try order(cluster, "config", "set", "max_connections=\(Self.idleSessions + 200)")
        try order(cluster, "restart", "--rolling")
        let root = cluster.directory + "/root.pem"
        try cluster.machine.write(try order(cluster, "certificate", "authority"), to: root)
        let entrances = cluster.entrances.map { entrance in
            var entrance = entrance
            entrance.rootCertificate = root
            return entrance
        }
        try measureReads(cluster)
        try measureSwitchovers(cluster, through: entrances)
        try cluster.destroy()
    }

    @discardableResult
    private func order(_ cluster: Cluster, _ words: String...) throws -> String {
        try cluster.until(cluster.bearsALoss, within: Self.timeout)
        return try cluster.nodes[0].demand(words, within: Self.timeout)
    }

    private func set(_ mode: String, tls: String = "terminate", _ cluster: Cluster) throws {
        try order(cluster, "config", "set", "proxy_sessions=\(mode)", "proxy_tls=\(tls)")
        // The next heartbeat brings the setting to the proxies.
        pause(.seconds(1))
    }

    private func measureReads(_ cluster: Cluster) throws {
        let primary = try cluster.primary()
        try PgBench.prepare(primary.database, scale: 10)
        let pooler = try TLSPooler(before: primary, in: cluster)
        let ways = [
            (name: "keep", mode: "keep", tls: "terminate", endpoint: primary.entrance),
            (name: "close, terminate", mode: "close", tls: "terminate", endpoint: primary.entrance),
            (name: "close, passthrough", mode: "close", tls: "passthrough", endpoint: primary.entrance),
            (name: "PgBouncer", mode: "keep", tls: "terminate", endpoint: pooler.endpoint),
        ]
        var rates: [[Double]] = ways.map { _ in [] }
        for round in 0..<2 * runs {
            for place in ways.indices.map({ ($0 + round) % ways.count }) {
                try set(ways[place].mode, tls: ways[place].tls, cluster)
                let result = try PgBench.run(
                    ways[place].endpoint, ["-S", "-M", "prepared"], clients: 16, for: .seconds(3))
                rates[place].append(result.perSecond)
            }
        }
        var table = Table(["", "reads a second", "keep : this"])
        for (way, own) in zip(ways, rates) {
            table.add([
                way.name, own.median.rounded(toPlaces: 0),
                zip(rates[0], own).map(/).median.rounded(toPlaces: 2),
            ])
        }
        printLine(
            "\nKept sessions: pgbench with 16 clients and TLS on the primary's node, in turn:\n\(table.text)")
    }

    private func measureSwitchovers(_ cluster: Cluster, through entrances: [Endpoint]) throws {
        try Writer.prepare(entrances[0])
        var (closedAlone, closed, keptAlone, kept) = (Series(), Series(), Series(), Series())
        for run in 0..<runs {
            try set("close", cluster)
            closedAlone.add(try longestWait(cluster, entrances))
            closed.add(try withExtendedLifetime(try idle(entrances)) { try longestWait(cluster, entrances) })
            try set("keep", cluster)
            keptAlone.add(try longestWait(cluster, entrances))
            let proxies = try cluster.nodes.map { try $0.process(.relay) }
            let memory = { try proxies.map(Footprint.proportionalBytes).reduce(0, +) }
            let before = try memory()
            let sessions = try idle(entrances)
            if run == 0 {
                let each = (try memory() - before) / sessions.count / 1024
                printLine("  an idle session takes \(each) kB in the proxy")
            }
            kept.add(try longestWait(cluster, entrances))
            for session in sessions { try session.run("select", within: Self.timeout) }
        }
        let busy = "\(Self.busySessions) busy"
        var table = Table(["", busy, "and \(Self.idleSessions) idle", "ratio"])
        for (name, alone, crowded) in [("close", closedAlone, closed), ("keep", keptAlone, kept)] {
            table.add([name, "\(alone)", "\(crowded)", (crowded.median / alone.median).rounded(toPlaces: 2)])
        }
        printLine("\nThe longest wait in a switchover, with proxy_tls = terminate.")
        printLine("A busy client writes ten times a second:\n\(table.text)")
    }

    private func idle(_ entrances: [Endpoint]) throws -> [Session] {
        try (0..<Self.idleSessions).map { try Session(entrances[$0 % entrances.count], within: Self.timeout) }
    }

    private func longestWait(_ cluster: Cluster, _ entrances: [Endpoint]) throws -> Duration {
        let beat = Duration.milliseconds(100)
        let writers = (0..<Self.busySessions).map {
            Writer(through: [entrances[$0 % entrances.count]], every: beat, limit: Self.timeout)
        }
        try cluster.until(cluster.bearsALoss, within: Self.timeout)
        for writer in writers { try writer.start() }
        defer { for writer in writers { writer.stop() } }
        try cluster.until("all clients write") { writers.allSatisfy { $0.count > 10 } }
        let start = Moment.current
        try order(cluster, "switchover")
        let end = Moment.current
        try cluster.until("all clients write again") {
            writers.allSatisfy { $0.acknowledged.last.map { $0.at > end } == true }
        }
        return writers.map { $0.longestGap(since: start).length - beat }.max() ?? .zero
    }
}
