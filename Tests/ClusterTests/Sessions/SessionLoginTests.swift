import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Logins of kept sessions", .tags(.sessions), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct SessionLoginTests {
        @Test("The rules apply again, and a login that can't be repeated works until the switchover")
        func rules() throws {
            try SessionStage.run { stage in
                let (cluster, nodes) = (stage.cluster, stage.cluster.nodes)
                for role in ["clear", "trusted", "banned"] {
                    try stage.administer("create role \(role) login password 'secret'")
                }
                // The network makes each session pass the proxy beside the primary.
                let rules = """
                    host all all 192.0.2.0/24 reject
                    hostssl all clear all password
                    hostssl all trusted all trust
                    host all all all scram-sha-256

                    """
                try setRules(rules, cluster)
                let unbound = ["channel_binding": "disable"]
                let kinds: [(user: String, parameters: [String: String], outcome: String)] = [
                    ("app", [:], "t"), ("app", SessionStage.plain, "f"), ("trusted", unbound, "t"),
                    ("clear", unbound, "can't log in again"), ("banned", [:], "refuses its login"),
                    ("app", ["ssl_max_protocol_version": "TLSv1.2"], "ended: "),
                ]
                let opened = try nodes.flatMap { node in
                    try kinds.map { (try stage.open(node, user: $0.user, $0.parameters), $0.outcome) }
                }
                var wrong = stage.endpoint(nodes[0])
                wrong.password = "wrong"
                #expect(throws: SessionError.self) { try Session(wrong, within: Arena.timeout) }
                try setRules("host all banned all reject\n" + rules, cluster)
                try stage.switchOver()
                for (session, expected) in opened {
                    let outcome = try session.outcome(
                        of: "select ssl from pg_stat_ssl where pid = pg_backend_pid()")
                    #expect(
                        expected.count == 1 ? outcome == expected : outcome.contains(expected), "\(outcome)")
                }
                #expect(nodes.contains { $0.log().contains("a login failed") })
            }
        }

        @Test("A session that can't move to a primary without TLS 1.3 is told the reason")
        func primaryWithoutTLS13() throws {
            try SessionStage.run { stage in
                let home = stage.cluster.nodes[0]
                let session = try stage.open(home)
                try home.order("config", "set", "ssl_max_protocol_version=TLSv1.2")
                try stage.switchOver()
                let outcome = try session.outcome(of: "select 1")
                #expect(outcome.contains("TLS 1.3 handshake with the new primary failed"), "\(outcome)")
            }
        }

        @Test("A client's certificate reaches Postgres, and a session outlives a rotation of the keys")
        func certificates() throws {
            try SessionStage.run { stage in
                let (cluster, home) = (stage.cluster, stage.cluster.nodes[0])
                let session = try stage.open(home)
                try home.order("secret", "rotate")
                try stage.switchOver()
                #expect(try session.outcome(of: "select 1") == "1")

                let (certificate, key) = (cluster.directory + "/app.pem", cluster.directory + "/app.key")
                try Tool.run([
                    "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
                    "-nodes",
                    "-subj", "/CN=app", "-keyout", key, "-out", certificate,
                ])
                try home.order("config", "set", "ssl_ca_file=\(certificate)")
                try setRules("hostssl all app all cert\nhost all all all scram-sha-256\n", cluster)
                let login = ["sslcert": certificate, "sslkey": key, "channel_binding": "disable"]
                let certified = try cluster.nodes.map { try stage.open($0, login) }
                for session in certified {
                    let name = "select client_dn from pg_stat_ssl where pid = pg_backend_pid()"
                    #expect(try session.outcome(of: name) == "/CN=app")
                }
                // As the readiness check does, this client asks for TLS and does not log in.
                let address = try #require(
                    SocketAddress(host: home.entrance.address, port: UInt16(home.entrance.port)))
                let probe = try Sockets.connectBlocking(to: address, timeout: Arena.timeout)
                defer { close(probe) }
                _ = try Sockets.write(probe, [0, 0, 0, 8, 4, 210, 22, 47])
                var answer: UInt8 = 0
                #expect(recv(probe, &answer, 1, 0) == 1 && answer == UInt8(ascii: "S"))
                let plan = try home.order("switchover", "--dry-run").output
                #expect(plan.contains("(3 sessions, each because the proxy only relays this"), "\(plan)")
                try stage.switchOver()
                for session in certified { #expect(try session.outcome(of: "select").hasPrefix("ended: ")) }
            }
        }

        @Test("Only sessions that begin under `keep` move")
        func setting() throws {
            try SessionStage.run(settings: ["proxy_sessions": "close"]) { stage in
                let home = stage.cluster.nodes[0]
                let before = try stage.open(home)
                #expect(try !home.order("switchover", "--dry-run").output.contains("sessions"))
                try home.order("config", "set", "proxy_sessions=keep")
                var after: Session?
                try stage.cluster.until("a new session is kept", within: Arena.timeout) {
                    after = try stage.open(home)
                    return try home.order("switchover", "--dry-run").output.contains("new primary: 1\n")
                }
                try stage.switchOver()
                #expect(try before.outcome(of: "select 1").hasPrefix("ended: "))
                #expect(try after?.outcome(of: "select 1") == "1")
            }
        }

        private func setRules(_ rules: String, _ cluster: Cluster) throws {
            try cluster.machine.write(rules, to: cluster.directory + "/rules.conf")
            try cluster.primary().order("access", "set", cluster.directory + "/rules.conf", "--yes")
        }
    }
}
