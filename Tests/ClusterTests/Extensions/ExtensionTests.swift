import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "PostGIS, pgvector and TimescaleDB on Debian 13's PostgreSQL", .tags(.extensions), .serialized,
        .requiresRoot, .requiresPostgres, .requiresCluster)
    struct ExtensionTests {
        @Test("Rows and indexes survive a clone, a failover, a rewind and a switchover")
        func cloneFailoverAndRewind() throws {
            let postgres = try PostgresWithExtensions.debian(17)
            let cluster = try Arena.makeCluster(lease: Arena.longLease, settings: postgres.settings)
            defer { _ = try? cluster.destroy() }
            try cluster.start()
            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
            var databases = try ExtensionDatabases(ExtensionSample.all, in: cluster, on: postgres)

            let former = try cluster.primary()
            // Many users create it in the database `postgres`, where the agent has its own sessions.
            try former.value("create extension timescaledb")
            let cloned = cluster.others(than: former)[0]
            let (files, cloneLog) = (try Marked(cloned), Story(cloned))
            try former.order("reinit", cloned.name, within: .seconds(300))
            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
            #expect(!files.isSameCopy && cloneLog.since.contains("cloned from"), "\(cloneLog.since)")
            try databases.write(batch: 2)
            try databases.expectIntact(on: cluster.nodes, after: "the clone")

            // Only the primary gets batch 3, so it can rejoin only by discarding that batch.
            let (standbys, rewindLog) = (cluster.others(than: former), Story(former))
            for standby in standbys { try standby.cut(.replication) }
            try databases.writeUnexpected(batch: 3, on: former)
            try former.value("checkpoint")
            try former.losePower()
            for standby in standbys { try standby.heal() }
            try cluster.until(.primary(isNot: former.name), seenBy: standbys, within: Arena.timeout)
            try databases.expectIntact(at: try cluster.primary().database, after: "the failover")
            try databases.write(batch: 4)

            try former.returnPower()
            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
            let log = rewindLog.since
            #expect(log.contains("rewound to") && !log.contains("event=clone"), "\(log)")
            try databases.expectIntact(on: cluster.nodes, after: "the rewind")

            try former.order("switchover", "--to", former.name)
            try cluster.until(.primary(is: former.name), within: Arena.timeout)
            try databases.write(batch: 5)
            try databases.expectIntact(on: cluster.nodes, after: "the switchover to the rewound member")
        }

        @Test("A point-in-time restore gives a copy, and a new cluster, with the rows of that time")
        func pointInTimeRestore() throws {
            let postgres = try PostgresWithExtensions.debian(17)
            let stage = try RestoreStage(nodes: 2) { cluster in
                for node in cluster.nodes { try node.configure(postgres.settings) }
            }
            let cluster = stage.cluster
            defer { _ = try? cluster.destroy() }
            var databases = try ExtensionDatabases(ExtensionSample.all, in: cluster, on: postgres)
            try cluster.configureBackups(Cluster.noSchedule)
            let primary = try cluster.primary()
            try primary.order("backup", "create", within: .seconds(300))
            try databases.write(batch: 2)
            let target = try stage.now()
            try databases.writeUnexpected(batch: 3, on: primary)
            try primary.order("backup", "verify", within: .seconds(300))

            try stage.withCopy(on: primary, ["--to-time", target]) { session, _ in
                let port = try #require(try session.value("show port").flatMap { Int($0) })
                let copy = Endpoint(
                    node: "the copy", address: "127.0.0.1", port: port, password: primary.database.password)
                try databases.expectIntact(at: copy, after: "the restore")
                try copyHypertableBack(from: copy, databases)
            }

            for member in cluster.nodes { try member.stop() }
            for member in cluster.nodes {
                let state = ["state.a", "state.b"].map { "\(member.stateDirectory)/\($0)" }
                try Tool.run(["rm", "-rf", member.dataDirectory] + state)
                try member.configure(["bootstrap_expect": member === primary ? "1" : nil])
            }
            try primary.order(
                "restore", "--to-time", target, "--new-cluster", "--repository", cluster.repository,
                within: .seconds(300))
            try primary.start()
            try cluster.until(.whole([primary.name]), seenBy: [primary], within: Arena.timeout)
            try databases.expectIntact(at: primary.database, after: "the restore of the cluster")
            try cluster.others(than: primary)[0].start()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            try databases.write(batch: 4)
            try databases.expectIntact(on: cluster.nodes, after: "writes to the restored cluster")
        }

        /// Debian's package has only the library of its own version, so a package update removes the old one.
        @Test("A standby that lacks the library of the database's TimescaleDB version is not ready")
        func missingTimescaleDBLibrary() throws {
            let postgres = try PostgresWithExtensions.debian(17)
            let cluster = try Arena.makeCluster(lease: Arena.longLease, settings: postgres.settings)
            defer { _ = try? cluster.destroy() }
            for node in cluster.nodes { try installOwnCopy(of: postgres, on: node) }
            _ = try cluster.startUntilReady()
            let databases = try ExtensionDatabases([.timescaleDB], in: cluster, on: postgres)
            try databases.expectIntact(on: cluster.nodes, after: "the first writes")

            let standby = cluster.others(than: try cluster.primary())[0]
            let directory = standby.directory + "/usr/lib/postgresql/\(postgres.major)/lib"
            let library = try #require(try Files.list(directory).first { $0.hasPrefix("timescaledb-2") })
            try Tool.run(["mv", "\(directory)/\(library)", standby.directory])
            try cluster.until(.notReady(standby, by: "libraries"), within: Arena.timeout)
            try cluster.primary().expectEverywhere("functions in the database timescaledb fail", of: standby)

            try Tool.run(["mv", "\(standby.directory)/\(library)", directory])
            try databases.expectIntact(on: cluster.nodes, after: "the library's return")
        }

        /// Postgres finds its libraries beside its program, so only the programs are copied, and the other
        /// files are links.
        private func installOwnCopy(of postgres: PostgresWithExtensions, on node: ClusterNode) throws {
            let (original, copy) = (
                postgres.bin + "/..", "\(node.directory)/usr/lib/postgresql/\(postgres.major)"
            )
            try Tool.run(["mkdir", "-p", copy])
            try Tool.run(["cp", "-a", postgres.bin, copy])
            try Tool.run(["cp", "-as", original + "/lib", copy])
            try Tool.run(["ln", "-s", original + "/../../../share", node.directory + "/usr"])
            try node.configure(["postgres_bin_directory": copy + "/bin"])
        }

        /// Follows docs/operate/extensions.md: a dump of the hypertable alone has no rows, and a dump of its
        /// database is loaded while `timescaledb.restoring` is on.
        private func copyHypertableBack(from copy: Endpoint, _ databases: ExtensionDatabases) throws {
            let (cluster, postgres) = (databases.cluster, databases.postgres)
            let (sample, primary) = (ExtensionSample.timescaleDB, try cluster.primary())
            let (source, target) = (copy.to(sample.name), primary.entrance.to("recovered"))
            let table = try postgres.run("pg_dump", ["--table=items", "--inserts"], at: source)
            #expect(table.contains("CREATE TABLE public.items") && !table.contains("INSERT INTO"))

            let dump = cluster.directory + "/timescaledb.dump"
            try postgres.run("pg_dump", ["--format=custom", "--file=\(dump)"], at: source)
            try primary.value("create database \(target.database) template template0")
            try primary.value("create extension timescaledb", "select timescaledb_pre_restore()", at: target)
            try postgres.run("pg_restore", ["--dbname=\(target.database)", dump], at: target)
            #expect(try primary.value("show timescaledb.restoring", at: target) == "on")
            try cluster.untilCheckPasses()
            try primary.value("select timescaledb_post_restore()", at: target)
            try databases.expectIntact(sample, at: target, after: "pg_restore")
        }
    }
}
