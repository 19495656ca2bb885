import FoundationEssentials
import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    /// The example of `docs/examples/fly-replay`, as it stands there.
    @Suite(
        "An application in two regions", .tags(.clients), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster,
        .requiresTools("nginx", "curl", "python3", "ruby"))
    struct ReplayTests {
        private static let example = SourceTree.root + "/docs/examples/fly-replay"
        private static let endpoints = ["scl": "127.0.10.1", "ams": "127.0.20.1"]

        @Test(
            "A write far from the primary is replayed there, and its author finds it at home at once",
            arguments: ["app.py", "app.rb"])
        func replay(_ program: String) throws {
            var options = Cluster.Options(
                nodes: 4, settings: ["lease_duration": "\(Int(Arena.lease.seconds))s"])
            options.regions = ["scl", "scl", "scl", "ams"]
            let cluster = try Cluster(options, programs: Programs(directory: BuiltPrograms.directory))
            try cluster.start()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            var endpoint = try cluster.primary().entrance
            _ = try Session(endpoint, within: .seconds(10)).run(
                "create database book", within: .seconds(60))
            endpoint.database = "book"
            _ = try Session(endpoint, within: .seconds(10)).run(
                "create table notes (id bigserial primary key, text text)")
            let files = try TemporaryDirectory("replay")
            let started = try [
                application(program, "scl", cluster.nodes[0]), application(program, "ams", cluster.nodes[3]),
                start(
                    "nginx",
                    [
                        "-e", "stderr", "-p", files.path, "-c", Self.example + "/nginx.conf", "-g",
                        Self.inPlace,
                    ]),
            ]
            defer {
                for process in started {
                    try? process.signal(SIGTERM)
                    _ = process.wait(until: .after(.seconds(10)))
                }
            }
            try cluster.until("the applications answer", within: Arena.timeout) {
                try Self.endpoints.keys.allSatisfy { try ask($0).contains("HTTP/1.1 200") }
            }

            var readAtHome = 0
            for number in 1...20 {
                let written = try ask("ams", ["-d", "note \(number)"])
                #expect(written.contains("HTTP/1.1 201") && written.contains("Region: scl"), "\(written)")
                let cookie = try #require(written.split(separator: "seen=").last?.prefix { $0 != ";" })
                let page = try ask("ams", ["-b", "seen=\(cookie)"])
                #expect(page.contains("note \(number)\n"), "\(page)")
                if page.contains("Region: ams") { readAtHome += 1 }
            }
            // A replica that is 2 s behind, on a busy machine, may give a reader away.
            #expect(readAtHome > 0)

            let moved = try cluster.nodes[0].command("region", "move", "ams", within: .seconds(150))
            #expect(moved.status == 0, "\(moved.error)")
            // Without a replica to read from, the nearest node is the primary.
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            let written = try ask("scl", ["-d", "after the move"])
            #expect(written.contains("Region: ams"), "\(written)")
            try cluster.destroy()
        }

        /// Stays our child, and writes nothing where the package would.
        private static let inPlace = "daemon off; pid nginx.pid;"

        private func application(_ program: String, _ region: String, _ node: ClusterNode) throws
            -> ChildProcess
        {
            let login = "user=postgres password=\(node.entrance.password) dbname=book"
            return try start(
                program.hasSuffix(".rb") ? "ruby" : "python3", ["\(Self.example)/\(program)"],
                [
                    "REGION": region, "NODE": node.eyeAddress, "DATABASE": login,
                    "PGUSER": "postgres", "PGPASSWORD": node.entrance.password, "PGDATABASE": "book",
                    "LISTEN": "\(Self.endpoints[region] ?? ""):9000",
                ])
        }

        private func start(
            _ program: String, _ arguments: [String], _ environment: [String: String] = [:]
        ) throws -> ChildProcess {
            let place = ["/usr/bin/", "/usr/sbin/"].map { $0 + program }
                .first { FileManager.default.isExecutableFile(atPath: $0) }
            return try ChildProcess.spawn(
                executable: try #require(place), arguments: arguments, environment: environment,
                workingDirectory: "/", standardOutput: .discard, standardError: .inherit)
        }

        private func ask(_ region: String, _ words: [String] = []) throws -> String {
            let address = "http://\(Self.endpoints[region] ?? ""):8080/"
            return try Tool.attempt(["curl", "-s", "-i", "-m", "20"] + words + [address]).output
        }
    }
}
