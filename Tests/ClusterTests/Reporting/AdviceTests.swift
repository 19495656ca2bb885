import FoundationEssentials
import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("No false or harmful advice", .requiresCluster) struct AdviceTests {
        @Test("A file that the agent's user can't read fails the checks of root too", .requiresRoot)
        func unreadable() throws {
            let cluster = try Arena.wholeCluster()
            let node = cluster.nodes[0]
            let settings = try Files.readText(node.configurationPath)
            func asRoot(_ program: String, _ word: String, _ config: String) throws -> Tool.Outcome {
                try Tool.attempt(
                    [cluster.programs[program], word, "--config", config], within: Arena.timeout)
            }
            #expect(try asRoot("matriarchd", "--check-config", node.configurationPath).status == 0)
            for key in ["cluster_secret_file", "operator_password_file"] {
                let (file, config) = ("\(node.directory)/roots", "\(node.directory)/roots.conf")
                try Files.overwrite(file, Array((String(repeating: "a1", count: 32) + "\n").utf8))
                let others = settings.split(separator: "\n").filter { !$0.hasPrefix(String(key.dropLast(5))) }
                try Files.replaceDurably(
                    config, Array((others.joined(separator: "\n") + "\n\(key) = '\(file)'\n").utf8))
                let checked = try asRoot("matriarchd", "--check-config", config)
                #expect(checked.status == 78 && checked.error.contains("can't read \(key)"), "\(checked)")
                let examined = try asRoot("matriarch", "doctor", config)
                #expect(examined.status == 1 && examined.output.contains("can't read \(key)"), "\(examined)")
            }
        }

        @Test("Control characters in names are shown, and don't reach the terminal")
        func names() throws {
            let cluster = try Arena.wholeCluster()
            let primary = try cluster.primary()
            let session = try Session(primary.database, within: Arena.timeout)
            // PostgreSQL 19 refuses a carriage return in these names.
            let name = "\"a\u{1B}[2J\(ChosenPostgres.major < 19 ? "\r" : "")\u{7}\u{9B}\u{202E}b\""
            try session.run("create role \(name) login superuser")
            try session.run("create database \(name)")
            defer { for kind in ["database", "role"] { _ = try? session.run("drop \(kind) \(name)") } }
            let commands = [
                ["user", "list"], ["database", "list"], ["database", "list", "--json"], ["doctor"],
                ["explain", name],
            ]
            for words in commands {
                let outcome = try primary.command(words)
                let text = outcome.output + outcome.error
                let raw = text.unicodeScalars.filter {
                    "\u{1B}\r\u{7}\u{9B}\u{202E}".unicodeScalars.contains($0)
                }
                #expect(raw.isEmpty, "\(words): \(text.debugDescription)")
                if words != ["doctor"] { #expect(text.contains(#"a\u001b[2J"#), "\(text.debugDescription)") }
            }
        }

        @Test("A member that is there and behind a rotation is not to be removed", .tags(.slow))
        func behind() throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, _ in
                let primary = try cluster.primary()
                let session = try Session(primary.database, within: Arena.timeout)
                try cluster.until("tls is on") {
                    try primary.order("config", "show").output.contains(#/tls +on/#)
                }
                try session.run("alter system set ssl_ecdh_curve = 'secp384r'")
                _ = try primary.command("secret", "rotate", "--yes", within: .seconds(120))
                let told = try primary.command("doctor").output
                let cause = try Arena.unknownCurve
                #expect(told.contains("still accepted") && told.contains(cause), "\(told)")
                let again = try ["--dry-run", "--yes"].map {
                    try primary.command("secret", "rotate", $0).error
                }
                #expect(
                    again.allSatisfy { $0.contains(#/(keys have|rotation has) not yet reached/#) }, "\(again)"
                )
                #expect(([told] + again).allSatisfy { !$0.contains("member remove") }, "\(told) \(again)")
            }
        }

        @Test(
            "A standby without a stream tries less often, and as often as before when it has one",
            .tags(.slow))
        func retries() throws {
            let cluster = try Arena.wholeCluster()
            let primary = try cluster.primary()
            let standby = cluster.others(than: primary)[0]
            func interval() throws -> String? {
                try Session(standby.database, within: Arena.timeout).value(
                    "show wal_retrieve_retry_interval")
            }
            try cluster.others(than: standby).losePower()
            try cluster.until("it backs off", within: .seconds(40)) { try interval() != "100ms" }
            for node in cluster.others(than: standby) { try node.returnPower() }
            try cluster.until(.counted(2), within: Arena.timeout)
            try cluster.until("it is quick again") { try interval() == "100ms" }
        }

        private struct Finding: Decodable {
            let subject: String
            let severity: String
            let text: String
        }

        @Test("A healthy cluster that was run by the manual has no warning", .tags(.slow))
        func byTheManual() throws {
            try Arena.trial(on: try Arena.makeCluster(lease: Arena.longLease), once: .counted(2)) {
                cluster, _ in
                let node = try cluster.primary()
                try node.order("config", "set", "tls=on", "tuning=auto")
                try node.order("config", "set", "tls_names=db.example.com")
                try node.order("config", "set", "maximum_lag_on_failover=2MB", "disk_read_only_at=99%")
                try node.order("config", "set", "lease_duration=7s")
                try node.order(
                    "config", "set", "synchronous_mode=quorum", "work_mem=6MB", "max_connections=120")
                let networks = [
                    "10.0.0.0/8", "127.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "198.18.0.0/15",
                ]
                let lines = networks.map { "host all all \($0) scram-sha-256\n" }.joined()
                let rules = node.directory + "/rules.conf"
                try Files.overwrite(rules, Array(lines.utf8), mode: 0o644)
                try node.order("access", "set", rules, "--yes")
                try node.order("secret", "rotate", "--yes")
                try node.order("password", "rotate", "replication", "--yes")
                try node.order("restart", "--rolling", within: .seconds(240))
                try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                try node.order("switchover")
                for member in cluster.nodes {
                    try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                    try member.stop()
                    try member.start()
                    try cluster.until(cluster.isWhole, within: Arena.timeout)
                }
                try cluster.until("status is content") { try node.command("status", "--check").status == 0 }

                // The machine of the tests is busy, and not set up by the manual.
                let examined = try node.command("doctor", "--json").output
                let findings = try JSONDecoder().decode([Finding].self, from: Data(examined.utf8)).filter {
                    ["warning", "alarm"].contains($0.severity)
                        && !["checks", "clock", "limits", "machine", "memory"].contains($0.subject)
                }
                #expect(findings.isEmpty)
                let events = try node.order("events", "--json").output.split(separator: "\n")
                for line in events where line.contains(#/"level":"(warning|alarm)"/#) {
                    Issue.record("\(line)")
                }
                for member in cluster.nodes {
                    for line in member.log().split(separator: "\n")
                    where line.contains(#/^\S+ (warning|error|alarm): /#) {
                        Issue.record("\(member.name): \(line)")
                    }
                }
            }
        }
    }
}
