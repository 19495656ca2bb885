import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Local clients of members", .tags(.sessions), .requiresRoot, .requiresPostgres, .requiresCluster)
    struct LocalClientTests {
        private static let trusted = ["127.0.0.1/32", "127.0.0.0/8", "::1/128", "localhost", "samehost"]
            .map { "host all all \($0) trust\n" }.joined()

        @Test("Trust for loopback ends at the data members", arguments: ["proxy", "witness"])
        func loopback(kind: String) throws {
            let cluster = try Arena.makeCluster(nodes: 2, spares: 1, lease: .seconds(4))
            try cluster.start()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            let (home, app) = (try cluster.primary(), cluster.spares[0])
            try set(Self.trusted, on: home)
            try app.configure(["node_kind": kind, "proxy_socket_directory": app.runtimeDirectory])
            try app.start()
            try cluster.until(
                Condition("it serves") { $0.member(app.name)?.serving == true }, within: Arena.timeout)
            try expect("pg_hba.conf rejects", on: app)
            for node in cluster.nodes { #expect(try login(on: node, "127.0.0.1", 5432, "") == "in\n") }
            #expect(try check("127.0.0.1", on: home).contains("a client from 127.0.0.1 is refused"))

            let passwords = "host all all 127.0.0.1/32 md5\nhost all all ::1/128 md5\n"
            let warnings = try set(Self.trusted + passwords, on: home)
            #expect(warnings.contains("does not apply on") && !warnings.contains("from another machine"))
            try expect("no password supplied", on: app)
            try expect("in\n", on: app, password: home.database.password)
            #expect(try check(app.address, on: home).contains("127.0.0.1 is allowed by line 6"))

            try set(Self.trusted + "host all all \(app.address)/32 md5\n", on: home)
            try expect("no password supplied", on: app)
            try expect("in\n", on: app, password: home.database.password)
            try set("host all all \(app.address)/32 reject\nhost all all all md5\n", on: home)
            try expect("pg_hba.conf rejects", on: app, password: home.database.password)

            #expect(try app.command("doctor").output.contains("adds no encryption") == (kind == "proxy"))
            try set("hostssl all all all md5\n", on: home)
            #expect(try !app.command("doctor").output.contains("adds no encryption"))
            try cluster.destroy()
        }

        @discardableResult
        private func set(_ rules: String, on node: ClusterNode) throws -> String {
            let path = node.directory + "/rules.conf"
            try Files.replaceDurably(path, Array(rules.utf8), mode: 0o644)
            let told = try node.order("access", "set", path, "--yes")
            return told.output + told.error
        }

        private func check(_ address: String, on node: ClusterNode) throws -> String {
            try node.command("access", "check", "--user", "postgres", "--database", "x", "--address", address)
                .output
        }

        private func login(on node: ClusterNode, _ host: String, _ port: Int, _ password: String) throws
            -> String
        {
            let target =
                "host=\(host) port=\(port) user=postgres password='\(password)' passfile=/nonexistent"
            let told = try node.runWithVolume(
                [node.postgresBin + "/psql", "-XwAtc", "select 'in'", target], within: Arena.timeout)
            return told.output + told.error
        }

        private func expect(
            _ words: String, on node: ClusterNode, password: String = "",
            at place: SourceLocation = #_sourceLocation
        ) throws {
            let ways = ["127.0.0.1", "::1", "::ffff:127.0.0.1", node.runtimeDirectory].map { ($0, 5432) }
            for (host, port) in ways + [("127.0.0.1", 5434)] {
                let told = try login(on: node, host, port, password)
                #expect(told.contains(words), "\(host) \(port)", sourceLocation: place)
            }
        }
    }
}
