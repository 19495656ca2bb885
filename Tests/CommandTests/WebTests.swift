import FoundationEssentials
import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension BadInput {
    @Suite("What a running node tells over HTTP", .serialized, .requiresPostgres, .requiresCluster)
    struct WebTests {
        private static func whole() throws -> LoneNode {
            let lone = try LoneNode()
            try lone.node.start()
            try lone.cluster.until(lone.cluster.isWhole, within: LoneNode.timeout)
            return lone
        }

        @Test("Fly's checks pass line by line, and the status counts what they say")
        func flyChecks() throws {
            let lone = try Self.whole()
            try lone.cluster.until("pg and role pass, and somebody has counted the sessions") {
                let postgres = try lone.node.get("/flycheck/pg")
                let role = try lone.node.get("/flycheck/role")
                return postgres.status == 200 && role.status == 200 && postgres.body.contains("connections: ")
            }
            #expect(try lone.node.get("/flycheck/role").body == "primary")
            let postgres = try lone.node.get("/flycheck/pg").body.split(separator: "\n")
            #expect(
                postgres.map { $0.split(separator: ":")[0] } == [
                    "[✓] transactions", "[✓] connections", "[✓] cluster-locks", "[✓] disk-capacity",
                ])
            #expect(postgres[1].contains(#/: \d+ used, \d+ reserved, \d+ max \(\S+\)$/#))
            // This machine may be busy enough to fail its own check: both must say so then.
            try lone.cluster.until("the status agrees with the checks") {
                let passing = try ["pg", "vm", "role"].count {
                    try lone.node.get("/flycheck/\($0)").status == 200
                }
                return try lone.node.view().members[0].checks.passing == passing
            }
            try lone.cluster.destroy()
        }

        @Test(
            "Names, labels and values are those of postgres_exporter, and promtool reads them",
            .tags(.clients),
            .requiresTools("prometheus-postgres-exporter", "promtool", "prometheus", "curl"))
        func metrics() throws {
            let lone = try Self.whole()
            let exporter = try Exporter(lone.node)
            defer { exporter.stop() }
            let before = try exporter.scrape()
            var own = Samples("")
            // They are sampled now and then: the next sample has at least what the exporter saw.
            try lone.cluster.until("a newer sample", within: LoneNode.timeout * 2) {
                own = Samples(try lone.node.get("/metrics").body)
                return own.counters("pg_stat_database_xact_commit").isAtLeast(before)
            }
            let after = try exporter.scrape()
            let theirs = Set(after.values.keys)
            for (name, value) in own.values where Exporter.gives(name) {
                #expect(theirs.contains(name), "postgres_exporter has no \(name)")
                if name.hasPrefix("pg_stat_database_xact") {
                    #expect(value <= after.values[name] ?? 0, "\(name)")
                }
                if name.hasPrefix("pg_database_size"), name.contains("template1") {
                    #expect(value == after.values[name], "\(name)")
                }
            }
            #expect(own.values.keys.count(where: Exporter.gives) > 50)
            try expectWellFormed(try lone.node.get("/metrics").body)
            try expectScraped(lone.node)
            try lone.cluster.destroy()
        }

        /// By a real Prometheus, with our alert rules.
        private func expectScraped(_ node: ClusterNode) throws {
            let directory = try TemporaryDirectory("prometheus")
            let file = try directory.write(
                """
                global: {scrape_interval: 1s, evaluation_interval: 1s}
                rule_files: [\(SourceTree.root)/etc/prometheus/alerts.yml]
                scrape_configs:
                  - job_name: matriarch
                    static_configs: [{targets: ['\(node.address):5500']}]
                """, to: "prometheus.yml")
            let server = "127.0.0.1:29190"
            let prometheus = try ChildProcess.spawn(
                executable: "/usr/bin/prometheus",
                arguments: [
                    "--config.file=\(file)", "--storage.tsdb.path=\(directory.file("data"))",
                    "--web.listen-address=\(server)",
                ], standardOutput: .discard, standardError: .discard)
            defer {
                try? prometheus.signal(SIGKILL)
                _ = prometheus.wait(until: .after(.seconds(5)))
            }
            try waitUntil("Prometheus knows that it is writable, and our rules") {
                let query = "http://\(server)/api/v1/query?query=matriarch_writable==1"
                let rules = "http://\(server)/api/v1/rules"
                return try Tool.attempt(["curl", "-sf", query]).output.contains("\"value\":[")
                    && Tool.attempt(["curl", "-sf", rules]).output.contains("\"health\":\"ok\"")
            }
            // As a script of keepalived asks.
            #expect(
                try Tool.attempt(["curl", "-sfo", "/dev/null", "\(node.address):5500/primary"]).status == 0)
            #expect(
                try Tool.attempt(["curl", "-sfo", "/dev/null", "\(node.address):5500/replica"]).status == 22)
        }

        /// What promtool has to say against names that others gave is theirs.
        private func expectWellFormed(_ text: String) throws {
            let directory = try TemporaryDirectory("metrics")
            let file = try directory.write(text, to: "metrics")
            let outcome = try Tool.attempt(["sh", "-c", "promtool check metrics < \(file)"])
            let complaints = (outcome.output + outcome.error).split(separator: "\n").filter {
                !$0.hasPrefix("pg_")
            }
            #expect(complaints.isEmpty, "\(complaints)")
        }

        @Test("The page is alive in a browser", .tags(.clients), .requiresTools("chromium"))
        func page() throws {
            let lone = try Self.whole()
            let profile = try TemporaryDirectory("browser")
            let page = try Tool.run([
                "chromium", "--headless=new", "--no-sandbox", "--disable-gpu",
                "--user-data-dir=\(profile.path)",
                "--virtual-time-budget=5000", "--dump-dom", "http://\(lone.node.address):5500/ui",
            ])
            #expect(page.contains(#/<p id="pulse" class="">live<\/p>/#), "the script did not run: \(page)")
            let parts = [
                "<h1>Writes ", "id=\"node-pg1\"", "bootstrapped the cluster", "If a machine is lost now",
            ]
            for part in parts {
                #expect(page.contains(part), "\(part) in \(page)")
            }
            try lone.cluster.destroy()
        }
    }
}

/// Debian's prometheus-postgres-exporter on a node's Postgres.
private final class Exporter {
    private static let port: UInt16 = 29187
    private let process: ChildProcess
    private let server: String

    init(_ node: ClusterNode) throws {
        server = "\(node.address):5433"
        let endpoint = node.database
        process = try ChildProcess.spawn(
            executable: "/usr/bin/prometheus-postgres-exporter",
            arguments: ["--web.listen-address=127.0.0.1:\(Self.port)"],
            environment: [
                "DATA_SOURCE_NAME":
                    "postgresql://\(endpoint.user):\(endpoint.password)@\(server)/postgres?sslmode=disable"
            ], standardOutput: .discard, standardError: .discard)
    }

    func scrape() throws -> Samples {
        try waitFor("postgres_exporter answers") {
            let answer = try Tool.attempt(["curl", "-sf", "http://127.0.0.1:\(Self.port)/metrics"])
            return answer.output.contains("pg_up 1") ? Samples(answer.output) : nil
        }
    }

    /// What it gives without a file of more queries, which Fly's image had.
    static func gives(_ name: String) -> Bool {
        name.hasPrefix("pg_") && !name.hasPrefix("pg_replication") && name != "pg_up"
    }

    func stop() {
        try? process.signal(SIGKILL)
        _ = process.wait(until: .after(.seconds(5)))
    }
}

/// Values by name and labels.
private struct Samples {
    private(set) var values: [String: Double] = [:]

    /// Newer exporters end the names of some counters in `_total`; Fly's documentation has them without.
    init(_ text: String) {
        for line in text.split(separator: "\n") where !line.hasPrefix("#") {
            guard let space = line.lastIndex(of: " "), let value = Double(line[line.index(after: space)...])
            else { continue }
            let name = line[..<space].replacing(#/^(pg_stat_bgwriter_\w+)_total/#) { String($0.output.1) }
            let parts = name.split(separator: "{", maxSplits: 1)
            let labels = parts.count < 2 ? [] : parts[1].dropLast(2).split(separator: "\",").sorted()
            values[parts[0] + "{" + labels.joined(separator: ",")] = value
        }
    }

    func counters(_ prefix: String) -> Samples {
        var some = self
        some.values = values.filter { $0.key.hasPrefix(prefix) }
        return some
    }

    func isAtLeast(_ other: Samples) -> Bool {
        !values.isEmpty && values.allSatisfy { $0.value >= other.values[$0.key] ?? .infinity }
    }
}
