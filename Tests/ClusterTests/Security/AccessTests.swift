import FoundationEssentials
import Glibc
import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Access rules of the whole cluster", .requiresCluster) struct AccessTests {
        private static let rules = """
            # Who may log in.
            host all ann all reject
            host all eve all md5 \\
                # for now
            host all all all scram-sha-256

            """

        @Test("Rules reach a member that is down and outlast a failover; a bad file changes nothing")
        func rules() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let (standby, away) = (cluster.others(than: primary)[0], cluster.others(than: primary)[1])
                let session = try Session(primary.database, within: .seconds(10))
                try session.run("create role ann login password 'a'")
                defer { _ = try? standby.command("access", "reset", "--yes") }
                try cluster.until("ann gets in") {
                    cluster.nodes.allSatisfy { refusal(at: $0.database) == "" }
                }

                let bad = try standby.command(
                    "access", "set", "--yes", try file(Self.rules + "host all all all peer", standby))
                #expect(bad.status == 1 && bad.error.contains("rules.conf, line 6: peer"), "\(bad.error)")
                let path = try file(Self.rules.replacing("\n", with: "\r\n"), standby)
                try standby.order("access", "set", path, "--dry-run")
                #expect(try standby.order("access", "show", "--json").output.contains(#""default":true"#))

                _ = try away.stop()
                try cluster.until("\(away.name) is missed") {
                    try standby.view().members.contains { $0.name == away.name && !$0.reachable }
                }
                let done = try standby.order("access", "set", path, "--yes")
                #expect(done.error.contains("not in force yet on \(away.name)"), "\(done.error)")
                for endpoint in [primary.database, standby.database, standby.entrance] {
                    #expect(refusal(at: endpoint).contains("rejects connection"))
                }
                #expect(try primary.order("access", "show").output == Self.rules)
                #expect(
                    try primary.order("access", "show", "--effective").output.contains("reject  # line 2"))
                let check = ["access", "check", "--database", "postgres", "--address", "192.0.2.1", "--user"]
                let (refused, allowed) = (
                    try standby.command(check + ["ann"]), try standby.command(check + ["bob"])
                )
                #expect(
                    refused.status == 1 && refused.output == "refused by line 2: host all ann all reject\n")
                #expect(allowed.status == 0 && allowed.output.hasPrefix("allowed by line 5"))

                try away.start()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try cluster.until(.counted(2), within: Arena.timeout)
                try cluster.until("it has the rules") {
                    refusal(at: away.database).contains("rejects connection")
                }
                try primary.losePower()
                try cluster.until(.primary(isNot: primary.name), within: Arena.timeout)
                try trial.writesGoOn()
                #expect(refusal(at: standby.entrance).contains("rejects connection"))
                try primary.returnPower()
                try cluster.until(cluster.isWhole, within: Arena.timeout)

                try away.order("access", "reset", "--yes")
                for node in cluster.nodes { #expect(refusal(at: node.database) == "") }
                try Session(try cluster.primary().database, within: .seconds(10)).run("drop role ann")
                try trial.expectNothingLost()
            }
        }

        private func file(_ text: String, _ node: ClusterNode) throws -> String {
            let path = node.directory + "/rules.conf"
            try Data(text.utf8).write(to: URL(filePath: path))
            chmod(path, 0o644)
            return path
        }

        /// The error of a login as ann; "" when she gets in.
        private func refusal(at endpoint: Endpoint) -> String {
            var endpoint = endpoint
            (endpoint.user, endpoint.password) = ("ann", "a")
            do { _ = try Session(endpoint, within: .seconds(10)) } catch { return "\(error)" }
            return ""
        }
    }
}
