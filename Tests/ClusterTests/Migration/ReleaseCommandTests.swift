import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("The way out", .requiresRoot, .requiresPostgres, .requiresCluster) struct ReleaseCommandTests {
        private static let rules =
            "host all ann all reject\nhostssl all bob all scram-sha-256\n"
            + "host all bob all reject\nhost all all all scram-sha-256"

        @Test(
            "A released cluster replicates as plain Postgres, with its settings, logins and rows",
            .tags(.slow))
        func release() throws {
            let cluster = try Arena.makeCluster()
            try cluster.story(once: .counted(2)) {
                let primary = try cluster.primary()
                let standbys = cluster.others(than: primary)
                try furnish(cluster, primary)
                let trial = try Trial(cluster)
                defer { trial.end() }
                let authority = primary.directory + "/root.crt"
                try cluster.machine.write(try primary.order("certificate", "authority").output, to: authority)
                let before = try settings(primary.database)
                let logins = try cluster.nodes.map { try self.logins($0, port: 5433, authority) }
                #expect(logins[0] == "ann:no ann:no bob:no bob:yes postgres:yes postgres:yes")

                #expect(try standbys[0].order("release", "--dry-run").output.contains("plain standby"))
                let unasked = try standbys[0].command("release")
                #expect(unasked.status == 1 && unasked.error.contains("--yes"), "\(unasked.error)")
                try trial.writesGoOn()
                let told = try cluster.release(on: standbys[0])
                trial.end()
                trial.expectOneWriter()
                #expect(try primary.order("release", "--json").output.contains(#""verdict":"accepted""#))

                for node in standbys + [primary] {
                    #expect(
                        try node.script("rm -r \(node.runtimeDirectory) \(node.stateDirectory)").status == 0)
                    try node.startAsTold(told[node.name] ?? "")
                }
                try cluster.expectPlainReplication(from: primary, to: standbys)
                #expect(try trial.writer.lost(readingFrom: primary.entrance).isEmpty)
                let after = try settings(primary.entrance)
                #expect(before.keys.filter { before[$0] != after[$0] }.sorted() == Self.differing)
                #expect(try cluster.nodes.map { try self.logins($0, port: 5432, authority) } == logins)
                for node in cluster.nodes {
                    try expectPlain(node, isPrimary: node === primary, told[node.name] ?? "")
                }
            }
        }

        private static let differing = [
            "hba_file", "ident_file", "port", "restart_after_crash", "ssl_ca_file", "ssl_cert_file",
            "ssl_key_file", "synchronous_standby_names", "unix_socket_directories",
            "wal_retrieve_retry_interval",
        ]

        private func furnish(_ cluster: Cluster, _ primary: ClusterNode) throws {
            try primary.order(
                "config", "set", "wal_level=logical", "work_mem=7MB", "search_path=\"it's\", public")
            try primary.order("restart")
            let session = try Session(primary.database, within: .seconds(10))
            try session.run("create role ann login password 'p'; create role bob login password 'p'")
            try session.run("select pg_create_logical_replication_slot('app', 'test_decoding')")
            let file = primary.directory + "/rules.conf"
            try cluster.machine.write(Self.rules, to: file)
            try primary.order("access", "set", file, "--yes")
            for node in cluster.others(than: primary) {
                try cluster.until("\(node.name) has a copy of the slot", within: Arena.timeout) {
                    (try? Session(node.database, within: .seconds(5))
                        .value("select count(*) from pg_replication_slots where slot_name = 'app'")) == "1"
                }
            }
            try cluster.until(cluster.isSettled, within: Arena.timeout)
            try cluster.until(.counted(2), within: Arena.timeout)
        }

        private func expectPlain(_ node: ClusterNode, isPrimary: Bool, _ told: String) throws {
            let slots =
                "select string_agg(slot_type || ':' || active, ' ' order by slot_name) "
                + "from pg_replication_slots"
            #expect(
                try node.ask(plain: slots) == (isPrimary ? "logical:false physical:true physical:true" : nil))
            #expect(try node.ask(plain: "show work_mem") == "7MB")
            let ours =
                "select count(*) from pg_file_settings "
                + "where sourcefile ~ '/matriarch[^/]*$' or error is not null"
            #expect(try node.ask(plain: ours) == "0")
            #expect(try node.script("ls \(node.dataDirectory) | grep matriarch").output == "")
            #expect(Files.exists(node.dataDirectory + "/before-release/matriarch_hba.conf"))
            let psql = try #require(told.firstMatch(of: #/psql -h .*/#), "\(told)").0
            #expect(try node.script("\(node.postgresBin)/\(psql) -wAtc 'show is_superuser'").output == "on\n")

            let started = try node.ask(plain: "select pg_postmaster_start_time()")
            let (status, log) = try node.runAgent()
            #expect(status == 78 && log.contains("was released") && log.contains("matriarch adopt"), "\(log)")
            #expect(try node.ask(plain: "select pg_postmaster_start_time()") == started)
        }

        private func settings(_ endpoint: Endpoint) throws -> [String: String] {
            let rows = try Session(endpoint, within: .seconds(10)).run(
                "select name, setting from pg_settings")
            return Dictionary(rows.map { ($0[0] ?? "", $0[1] ?? "") }) { $1 }
        }

        /// Which clients get in without TLS, and which with a verified certificate.
        private func logins(_ node: ClusterNode, port: Int, _ authority: String) throws -> String {
            let users = [("ann", "p"), ("bob", "p"), ("postgres", node.entrance.password)]
            return try users.flatMap { user, password in
                try ["disable", "verify-full"].map { mode in
                    let target =
                        "host=\(node.address) port=\(port) user=\(user) password=\(password) "
                        + "dbname=postgres sslmode=\(mode) sslcert=none sslrootcert=\(authority)"
                    let status = try node.script("\(node.postgresBin)/psql -w '\(target)' -c ''").status
                    return "\(user):\(status == 0 ? "yes" : "no")"
                }
            }.joined(separator: " ")
        }
    }
}
