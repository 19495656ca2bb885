import Glibc
import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("TLS", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster, .requiresTools("openssl"))
    struct TLSTests {
        @Test("One command turns TLS on under load; clients verify through every node, also their own")
        func turnedOn() throws {
            let cluster = try Arena.makeCluster(settings: ["tls": "off"])
            let room = try TemporaryDirectory("tls", owner: "postgres")
            try Arena.trial(on: cluster, once: cluster.bearsALoss) { cluster, trial in
                let primary = try cluster.primary()
                let standby = cluster.others(than: primary)[0]
                try expectRefusal(standby, ["certificate", "authority"], "tls is off")
                try expectRefusal(standby, ["config", "set", "ssl=on"], "needs a usable certificate")
                #expect(try standby.command("doctor").output.contains("matriarch config set tls=on"))

                let calm = try Undisturbed(trial, through: cluster.nodes)
                try standby.order("config", "set", "tls=on", "tls_names=db.example.com")
                #expect(try standby.command("status", "--json").output.contains(#/"tls" ?: ?"required"/#))
                let roots = try Set(cluster.nodes.map { try $0.order("certificate", "authority").output })
                #expect(roots.count == 1)
                let root = try write(try #require(roots.first), to: "root.crt", in: room)
                for node in cluster.nodes {
                    for host in [node.address, "db.example.com"] {
                        #expect(try login(through: node, as: host, root: root) == "t\n")
                    }
                }
                #expect(try login(through: standby, as: "other", root: root).contains("does not match"))
                try cluster.untilStreamsAreVerified()
                #expect(try !standby.command("doctor").output.contains("plain text"))
                try expectRefusal(standby, ["config", "set", "ssl=off"], "config set tls=off")

                let (certificate, key) = (room.file("db.crt"), room.file("db.key"))
                try Tool.run([
                    "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=shop",
                    "-keyout",
                    key, "-out", certificate,
                ])
                let own = ["ssl_cert_file=\(certificate)", "ssl_key_file=\(key)"]
                try expectRefusal(standby, ["config", "set"] + own, "must be able to read it")
                try Tool.run(["chown", "postgres", key])
                try standby.order("config", "set", own[0], own[1])
                try cluster.until("all members are known to present it", within: Arena.timeout) {
                    try standby.command("certificate", "authority").error.contains("pg1, pg2, pg3")
                }
                #expect(try login(through: standby, as: "shop", root: certificate) == "t\n")
                try calm.expect()

                try primary.order("switchover")
                try cluster.untilStreamsAreVerified()
                try trial.expectNothingLost()
            }
        }

        @Test(
            "A change of tls names the member that it waits for, and ends when that is back from a reboot",
            .tags(.slow))
        func waitsForAMember() throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                let away = cluster.others(than: primary)[0]
                for (value, stage) in [("off", "off"), ("on", "required")] {
                    try away.losePower()
                    try cluster.until("\(away.name) is missed", within: Arena.timeout) {
                        try primary.view().member(away.name)?.reachable == false
                    }
                    let words = [
                        "timeout", "15", cluster.programs["matriarch"], "config", "set", "tls=\(value)",
                    ]
                    try cluster.until("the command names it", within: Arena.timeout) {
                        try primary.run(words).output
                            .contains("tls is waiting for \(away.name)")
                    }
                    try primary.order("config", "set", "maximum_lag_on_failover=\(value.count)MB")
                    try away.returnPower()
                    try primary.order("config", "set", "tls=\(value)")
                    let status = try primary.command("status", "--json").output
                    #expect(status.contains(try Regex("\"tls\" ?: ?\"\(stage)\"")))
                    try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                }
                try cluster.untilStreamsAreVerified()
                try trial.expectNothingLost()
            }
        }

        private func expectRefusal(_ node: ClusterNode, _ words: [String], _ reason: String) throws {
            let outcome = try node.command(words)
            #expect(outcome.status == 1 && outcome.error.contains(reason), "\(outcome)")
        }

        private func write(_ text: String, to name: String, in room: TemporaryDirectory) throws -> String {
            try Tool.run(["sh", "-c", #"printf %s "$0" > "$1""#, text, room.file(name)])
            return room.file(name)
        }

        /// - Returns: whether the session is encrypted, as psql prints it, or else psql's error.
        private func login(through node: ClusterNode, as host: String, root: String) throws -> String {
            let endpoint = node.entrance
            let place =
                "host=\(host) hostaddr=\(endpoint.address) port=\(endpoint.port) "
                + "user=\(endpoint.user) dbname=postgres "
                + "password=\(endpoint.password) sslmode=verify-full sslrootcert=\(root)"
            let question = "select ssl from pg_stat_ssl where pid = pg_backend_pid()"
            let outcome = try Tool.attempt(["psql", "-XAtw", place, "-c", question])
            return outcome.output + outcome.error
        }
    }
}

extension Cluster {
    /// Waits until each standby streams with the certificate of the replication role.
    func untilStreamsAreVerified() throws {
        let question = """
            select count(*) from pg_stat_replication join pg_stat_ssl using (pid)
            where state = 'streaming' and client_dn = '/CN=repluser'
            """
        try until(bearsALoss, within: Arena.timeout)
        try until("each standby streams with a certificate", within: Arena.timeout) {
            try Session(try primary().database, within: .seconds(10)).value(question) == "\(nodes.count - 1)"
        }
    }
}
