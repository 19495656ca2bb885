import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "TLS in the proxy while the settings change", .tags(.slow), .serialized, .requiresRoot,
        .requiresPostgres, .requiresCluster)
    struct TerminationTests {
        private static let subject = "select client_dn from pg_stat_ssl where pid = pg_backend_pid()"

        /// Writes a certificate for the role postgres with a new key, which also serves as its own authority.
        private static func issue(_ name: String, in cluster: Cluster) throws -> String {
            let path = "\(cluster.directory)/\(name).pem"
            let command =
                "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj "
                + "/CN=postgres "
                + #"-keyout - > "$0.new" && chmod 600 "$0.new" && mv "$0.new" "$0""#
            try Tool.run(["sh", "-c", command, path])
            if name != "client" { try Tool.run(["chown", "postgres", path]) }
            return path
        }

        /// Runs a test with a client that offers a certificate, which Postgres sees only if TLS passes
        /// through.
        private static func withClient(_ body: (Cluster, ClusterNode, Endpoint) throws -> Void) throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, _ in
                let (primary, own) = (try cluster.primary(), try issue("client", in: cluster))
                let authority = cluster.directory + "/authority.pem"
                try Tool.run(["openssl", "x509", "-in", own, "-out", authority])
                try primary.order("config", "set", "ssl_ca_file=\(authority)")
                var client = cluster.others(than: primary)[0].entrance
                client.parameters = ["sslmode": "require", "sslcert": own, "sslkey": own]
                try body(cluster, primary, client)
            }
        }

        @Test("The first login after a server's key was replaced is terminated too")
        func newKey() throws {
            try Self.withClient { cluster, primary, client in
                let file = try Self.issue("server", in: cluster)
                try primary.order("config", "set", "ssl_cert_file=\(file)", "ssl_key_file=\(file)")
                for _ in 0..<5 {
                    _ = try Self.issue("server", in: cluster)
                    _ = try primary.value("select pg_reload_conf(), pg_sleep(1)")
                    #expect(try Session(client, within: Arena.timeout).value(Self.subject) == nil)
                }
            }
        }

        @Test("Logins are terminated while a replaced key waits for Postgres' reload")
        func keyReplacedWithoutReload() throws {
            try Self.withClient { cluster, primary, client in
                let file = try Self.issue("server", in: cluster)
                try primary.order("config", "set", "ssl_cert_file=\(file)", "ssl_key_file=\(file)")
                let keysFile = cluster.others(than: primary)[0].runtimeDirectory + "/session-keys"
                func awaitKeyInProxy() throws {
                    let line = try Files.readText(file).split(separator: "\n")[2]
                    try cluster.until("the proxy has the key", within: Arena.timeout) {
                        try Files.readText(keysFile).contains(line)
                    }
                }
                try awaitKeyInProxy()
                _ = try Self.issue("server", in: cluster)
                try awaitKeyInProxy()
                #expect(try Session(client, within: Arena.timeout).value(Self.subject) == nil)
            }
        }

        @Test("No login fails while a rule that asks for a certificate comes and goes")
        func certificateRule() throws {
            try Self.withClient { cluster, primary, client in
                let isOver = SharedValue(false)
                let logins = try Beside {
                    var subjects: Set<String?> = []
                    while !isOver.value {
                        subjects.insert(try Session(client, within: Arena.timeout).value(Self.subject))
                    }
                    return subjects
                }
                defer { isOver.value = true }
                let (rules, rest) = (cluster.directory + "/rules.conf", "host all all all scram-sha-256\n")
                let strict = "hostssl all postgres all scram-sha-256 clientcert=verify-full\n"
                for text in [rest, strict + rest, rest, strict + rest, rest] {
                    try cluster.machine.write(text, to: rules)
                    try primary.order("access", "set", rules, "--yes")
                }
                try cluster.until("TLS is terminated again", within: Arena.timeout) {
                    try Session(client, within: Arena.timeout).value(Self.subject) == nil
                }
                isOver.value = true
                #expect(try logins.value() == [nil, "/CN=postgres"])
            }
        }
    }
}
