import FoundationEssentials
import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    /// The tests reach each node by a cable of its own, so they have another address at each.
    @Suite(
        "Clients' addresses", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct ClientAddressTests {
        private struct Listing: Decodable {
            struct Line: Decodable {
                var pid: Int
                var way: String
                var clientAddress: String?
                var node: String?
            }

            var sessions: [Line]
        }

        @Test("Rules, `sessions` and the logs have the client's address through every node")
        func throughEveryNode() throws {
            try Self.withCluster { cluster, primary in
                let (allowed, barred) = (cluster.others(than: primary)[0], cluster.others(than: primary)[1])
                let earlier = try Session(barred.entrance, within: .seconds(30))
                try earlier.run("create role app login password 'right'")
                try Self.expectTraced(through: barred, in: barred, primary)

                try Self.setRules(cluster, "host all app \(try Self.address(at: barred))/32 reject")
                for (node, isLetIn) in [(primary, true), (allowed, true), (barred, false)] {
                    for (endpoint, mode) in [node.entrance, node.readers].flatMap({
                        [($0, "require"), ($0, "disable")]
                    }) {
                        let said = try Self.logIn(at: endpoint, mode: mode)
                        let expected = isLetIn ? "127." : "pg_hba.conf rejects connection"
                        #expect(said.contains(expected), "\(node.name):\(endpoint.port), \(mode): \(said)")
                    }
                }
                try Self.expectTraced(through: allowed, in: primary, primary)
                try Self.expectListed(earlier, through: barred, cluster)
                try Self.expectCancelsAreSafe(cluster, at: allowed, through: barred)

                let writer = Writer(through: cluster.entrances)
                try Writer.prepare(primary.entrance)
                try writer.start()
                defer { writer.stop() }
                try primary.order("switchover", "--to", barred.name)
                #expect(try Self.logIn(at: allowed.entrance).contains("127."))
                #expect(try Self.logIn(at: barred.entrance).contains("rejects connection"))
                writer.stop()
                #expect(try writer.lost(readingFrom: primary.entrance).isEmpty)
            }
        }

        @Test("With address rules sessions outlive the agents, and new clients wait for the next primary")
        func restartsAndFailover() throws {
            try Self.withCluster { cluster, primary in
                let others = cluster.others(than: primary)
                try Self.setRules(cluster, "host all app 192.0.2.0/24 reject")
                let session = try Session(others[0].entrance, within: .seconds(30))
                let isAliased = "select inet_client_addr() << '127.128.0.0/9'"
                for node in [others[0], primary] {
                    try node.kill(.agent)
                    try node.start()
                    // The others' status may be from before the kill, and the restarts must not overlap.
                    try cluster.until("\(node.name) knows the open primary", within: Arena.timeout) {
                        (try? node.view().writable) == true
                    }
                    try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                    #expect(try session.value(isAliased) == "t")
                }
                try primary.losePower()
                #expect(try Session(others[0].entrance, within: Arena.timeout).value(isAliased) == "t")
            }
        }

        private static func withCluster(_ body: (Cluster, _ primary: ClusterNode) throws -> Void) throws {
            let cluster = try Arena.makeCluster(
                lease: Arena.longLease,
                settings: [
                    "synchronous_mode": "quorum_strict", "replication_certificates": "offer",
                    "proxy_hold_time": "60s",
                ])
            do {
                try cluster.start()
                try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                try body(cluster, try cluster.primary())
            } catch {
                Issue.record("logs: \(try cluster.keepLogs())")
                throw error
            }
            try cluster.destroy()
        }

        private static func setRules(_ cluster: Cluster, _ line: String) throws {
            let file = cluster.directory + "/rules.conf"
            try cluster.machine.write("\(line)\nhost all all all scram-sha-256\n", to: file)
            try cluster.nodes[0].order("access", "set", "--yes", file)
        }

        /// The address from which the tests call that node.
        private static func address(at node: ClusterNode) throws -> String {
            let fd = try Sockets.connect(to: try #require(SocketAddress(host: node.eyeAddress, port: 5432)))
            defer { close(fd) }
            return try #require(Sockets.localAddress(fd)).host
        }

        /// - Returns: the address that Postgres sees, or the error.
        private static func logIn(at endpoint: Endpoint, mode: String = "require", password: String = "right")
            throws
            -> String
        {
            let place =
                "host=\(endpoint.address) port=\(endpoint.port) user=app dbname=postgres sslmode=\(mode)"
            let outcome = try Tool.attempt(
                ["\(try Machine().postgresBin)/psql", "-XAt", place, "-c", "select inet_client_addr()"],
                environment: ["PGPASSWORD": password], within: Arena.timeout)
            return outcome.status == 0 ? outcome.output : outcome.error.replacing("127.", with: "")
        }

        /// Follows the manual from Postgres' lines to the proxy's. Good logins leave none.
        private static func expectTraced(
            through node: ClusterNode, in logger: ClusterNode, _ primary: ClusterNode
        )
            throws
        {
            let client = "client=\(try address(at: node)):"
            let lines = {
                logger.log().split(separator: "\n").filter {
                    $0.contains("a login failed") && $0.contains(client)
                }
            }
            for mode in ["require", "disable"] {
                #expect(try !logIn(at: node.entrance, mode: mode).contains("FATAL"))
                #expect(try logIn(at: node.entrance, mode: mode, password: "wrong").contains("failed"))
            }
            waitUntil("the proxy has logged both failures") { lines().count >= 2 }
            #expect(lines().count == 2)
            for line in lines() {
                let seen = try #require(line.firstMatch(of: #/postgres_sees=([\d.]+):(\d+)/#))
                #expect(primary.log().contains("\(seen.1)(\(seen.2)) FATAL:  password authentication failed"))
            }
        }

        private static func expectListed(_ earlier: Session, through node: ClusterNode, _ cluster: Cluster)
            throws
        {
            let primary = try cluster.primary()
            let ways =
                [
                    (earlier, node, "proxy"),
                    (try Session(primary.database, within: .seconds(30)), primary, "direct"),
                ]
                + (try cluster.nodes.map { (try Session($0.entrance, within: .seconds(30)), $0, "proxy") })
            let decoder = JSONDecoder()
            decoder.keyDecodingStrategy = .convertFromSnakeCase
            for asked in [primary, node] {
                let json = try asked.order("sessions", "--json").output
                let lines = try decoder.decode(Listing.self, from: Data(json.utf8)).sessions
                for (session, node, way) in ways {
                    let pid = try session.value("select pg_backend_pid()")
                    let line = try #require(lines.first { "\($0.pid)" == pid }, "\(json)")
                    #expect(line.way == way && line.node == (way == "proxy" ? node.name : nil), "\(json)")
                    #expect(line.clientAddress == (try address(at: node)), "\(json)")
                }
            }
            #expect(try node.order("sessions").output.contains("(direct)"))
        }

        /// A commit that no standby has is cancelled, in the clear and inside TLS, and is not acknowledged.
        private static func expectCancelsAreSafe(
            _ cluster: Cluster, at node: ClusterNode, through other: ClusterNode
        )
            throws
        {
            let primary = try cluster.primary()
            let watch = try Session(primary.database, within: .seconds(30))
            let plain = try Session(node.entrance, within: .seconds(30))
            try watch.run("create table t (value int)")
            let walsenders = try primary.stopWalsenders()
            defer { for process in walsenders { Processes.signal(SIGCONT, process) } }
            let told = try CancellingClient(manner: "").cancel(
                "insert into t values (1)", waitingFor: "SyncRep", at: node.entrance, through: other.entrance)
            #expect(told == "error 57P01")
            let waits =
                "select count(*) from pg_stat_activity where wait_event = 'SyncRep' and query ~ 'into t '"
            #expect(throws: SessionError.self) {
                try plain.run("insert into t values (2)") { try watch.value(waits) == "1" }
            }
            #expect(try watch.value("select count(*) from t") == "2")
        }
    }
}
