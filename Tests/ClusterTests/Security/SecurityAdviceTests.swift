import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    /// What docs/operate/security.md and backup.md warn of, and the remedies that they give.
    @Suite(
        "The manual on security", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct SecurityAdviceTests {
        private static func setRules(_ text: String, _ cluster: Cluster) throws {
            try cluster.machine.write(text, to: cluster.directory + "/rules.conf")
            try cluster.nodes[0].order("access", "set", "--yes", cluster.directory + "/rules.conf")
        }

        private static func withCluster(_ settings: [String: String], _ body: (Cluster) throws -> Void) throws
        {
            let cluster = try Arena.makeCluster(lease: Arena.longLease, settings: settings)
            defer { _ = try? cluster.destroy() }
            try cluster.start()
            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
            try body(cluster)
        }

        @Test("Open sessions outlive the three rotations, and end with a rolling restart")
        func sessions() throws {
            try Self.withCluster([:]) { cluster in
                let sessions = try cluster.databaseEndpoints.map { try Session($0, within: Arena.timeout) }
                let node = cluster.nodes[0]
                try node.order("secret", "rotate")
                for role in ["replication", "operator"] { try node.order("password", "rotate", role) }
                for session in sessions { try session.run("select") }
                try node.order("restart", "--rolling")
                for session in sessions { #expect(throws: SessionError.self) { try session.run("select") } }
            }
        }

        @Test(
            "With ssl alone the replication role passes the proxy, until there are rules or tls is on",
            .requiresTools("openssl"))
        func replicationRole() throws {
            let room = try TemporaryDirectory("tls", owner: "postgres")
            let (certificate, key) = (room.file("db.crt"), room.file("db.key"))
            let request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=shop".split(separator: " ")
            try Tool.run(request.map(String.init) + ["-keyout", key, "-out", certificate])
            try Tool.run(["chown", "postgres", key])
            try Self.withCluster(["tls": "off"]) { cluster in
                let node = cluster.nodes[0]
                let password = try Files.readText(node.stateDirectory + "/replication_password")
                func logIns() throws -> Int {
                    try cluster.nodes.flatMap { [$0.entrance, $0.readers] }.count { endpoint in
                        let login =
                            "host=\(endpoint.address) port=\(endpoint.port) user=repluser sslmode=require"
                        return try Tool.attempt(
                            [node.postgresBin + "/psql", "-wXc", "", login + " dbname=postgres"],
                            environment: ["PGPASSWORD": password.filter { !$0.isNewline }]
                        ).status == 0
                    }
                }
                try node.order(
                    "config", "set", "ssl=on", "ssl_cert_file=\(certificate)", "ssl_key_file=\(key)")
                try cluster.until("it gets in at every port") { try logIns() == 6 }
                try Self.setRules("host all all all scram-sha-256\n", cluster)
                #expect(try logIns() == 0)
                try node.order("config", "set", "tls=on")
                #expect(try logIns() == 0)
                try node.order("access", "reset", "--yes")
                #expect(try logIns() == 0)
            }
        }

        @Test("Root copies a table back on a standby while the rules refuse the operator's role")
        func restoreRecipe() throws {
            let stage = try RestoreStage(nodes: 3)
            let cluster = stage.cluster
            defer { _ = try? cluster.destroy() }
            try cluster.configureBackups(Cluster.noSchedule)
            let primary = try cluster.primary()
            let standby = cluster.others(than: primary)[0]
            try primary.order("backup", "create")
            let session = try Session(primary.database, within: Arena.timeout)
            let time = try stage.sql("create table treasure as select 42", "select clock_timestamp()")
            try session.run("drop table treasure")
            try Self.setRules("local all postgres peer\nhostssl all postgres 10.0.9.0/24 md5\n", cluster)
            try stage.withCopy(on: standby, ["--to-time", time], asRoot: true) { copy, directory in
                let recipe = """
                    "$0"/pg_dump -h "$1" -p "$2" -U matriarch_admin -t treasure postgres \
                    | "$3" connect --config "$4" -- postgres
                    """
                try Tool.run([
                    "bash", "-o", "pipefail", "-c", recipe, standby.postgresBin, directory,
                    try #require(try copy.value("show port")), cluster.programs["matriarch"],
                    standby.configurationPath,
                ])
            }
            #expect(try session.value("table treasure") == "42")
        }
    }
}
