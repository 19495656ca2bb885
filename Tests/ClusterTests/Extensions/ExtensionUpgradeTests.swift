import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Major upgrades with PostGIS, pgvector and TimescaleDB", .tags(.extensions), .serialized,
        .requiresRoot, .requiresPostgres, .requiresCluster)
    struct ExtensionUpgradeTests {
        @Test("PostGIS is upgraded from Debian 12's PostgreSQL 15 to Debian 13's 17")
        func from15To17() throws {
            try withDatabases([.postGIS], on: .debian(15)) { try upgrade(&$0, to: .debian(17)) }
        }

        @Test("PostGIS and pgvector are upgraded from PostgreSQL 17 to 18")
        func from17To18() throws {
            try withDatabases([.postGIS, .pgvector], on: .condaForge17()) {
                try upgrade(&$0, to: .debian(18))
            }
        }

        /// Each Debian suite has one version of TimescaleDB, and `pg_upgrade` needs the same on both sides.
        @Test("Another version of TimescaleDB is an obstacle, and the cluster continues unchanged")
        func otherTimescaleDB() throws {
            try withDatabases([.timescaleDB], on: .debian(17)) { databases in
                let (cluster, name) = (databases.cluster, ExtensionSample.timescaleDB.name)
                let primary = try cluster.primary()
                let session = try Session(primary.entrance.to(name), within: Arena.timeout)
                let versionQuery = "select extversion from pg_extension where extname = '\(name)'"
                let version = try #require(try session.value(versionQuery))
                let refused = try primary.command(command(for: .debian(18)), within: .seconds(600))
                expectObstacle(refused, library: "\(name)-\(version)", onEachOf: cluster.nodes)
                #expect(try session.value(versionQuery) == version, "the refusal must not end any session")
                try databases.write(batch: 2)
                try databases.expectIntact(on: cluster.nodes, after: "the refused upgrade")
            }
        }

        /// The rehearsal creates an extension in its default version, and an older version can need other
        /// libraries. Here a function from `adminpack`, which 17 lacks, stands for that older version.
        @Test("A library that only the installed version of an extension needs is an obstacle")
        func libraryOfInstalledVersion() throws {
            try withDatabases([.postGIS], on: .debian(15)) { databases in
                let primary = try databases.cluster.primary()
                try primary.value(
                    "create function legacy(text) returns void language c as '$libdir/adminpack', "
                        + "'pg_file_sync'", "alter extension postgis add function legacy(text)",
                    at: primary.database.to("postgis"))
                try databases.expectIntact(on: databases.cluster.nodes, after: "adding the function")
                let dryRun = try command(for: .debian(17)) + ["--dry-run"]
                let refused = try primary.command(dryRun, within: .seconds(600))
                expectObstacle(refused, library: "adminpack", onEachOf: databases.cluster.nodes)
            }
        }

        private func expectObstacle(_ outcome: Tool.Outcome, library: String, onEachOf nodes: [ClusterNode]) {
            let findings = outcome.output.split(separator: "\n").filter { $0.contains("$libdir/\(library)") }
            let reporting = nodes.filter { node in findings.contains { $0.contains(node.name) } }
            #expect(outcome.status == 1 && reporting.count == nodes.count, "\(outcome)")
        }

        private func withDatabases(
            _ samples: [ExtensionSample], on postgres: PostgresWithExtensions,
            _ body: (inout ExtensionDatabases) throws -> Void
        ) throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease, settings: postgres.settings)
            defer { _ = try? cluster.destroy() }
            try cluster.start()
            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
            var databases = try ExtensionDatabases(samples, in: cluster, on: postgres)
            try body(&databases)
        }

        private func command(for new: PostgresWithExtensions) -> [String] {
            ["upgrade", "--to", "\(new.major)", "--bin-directory", new.bin, "--yes"]
        }

        /// Upgrades the cluster, updates the extensions, and checks the data before and after a switchover.
        private func upgrade(_ databases: inout ExtensionDatabases, to new: PostgresWithExtensions) throws {
            let cluster = databases.cluster
            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
            let outcome = try cluster.primary().command(command(for: new), within: .seconds(600))
            try #require(outcome.status == 0, "\(outcome)")
            #expect(!outcome.output.contains("incomplete copy of the schema"), "\(outcome)")
            databases.postgres = new
            let primary = try cluster.primary()
            try databases.expectIntact(at: primary.database, after: "the upgrade")

            let outdated =
                "select name from pg_available_extensions where installed_version <> default_version"
            for sample in databases.samples {
                let session = try Session(primary.database.to(sample.name), within: Arena.timeout)
                #expect(try session.run(outdated).contains([sample.name]))
                for statement in [sample.update, "alter extension amcheck update"] {
                    try session.run(statement, within: .seconds(300))
                }
                #expect(try session.run(outdated) == [])
            }
            try primary.order("upgrade", "finish", "--yes", within: .seconds(300))
            try databases.write(batch: 3)
            try databases.expectIntact(on: cluster.nodes, after: "the update of the extensions")

            try primary.order("switchover")
            try cluster.until(.primary(isNot: primary.name), within: Arena.timeout)
            try databases.write(batch: 4)
            try databases.expectIntact(on: cluster.nodes, after: "a switchover in the new version")
        }
    }
}
