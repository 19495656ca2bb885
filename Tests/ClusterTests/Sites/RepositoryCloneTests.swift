import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Clones from the repository", .tags(.sites), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct RepositoryCloneTests {
        private static let sum = "select sum(n) + (select count(*) from spaced) from big"
        private static let dropSlot = """
            select pg_drop_replication_slot(slot_name) from pg_replication_slots
            where not active and slot_name like 'matriarch\\_pg4%'
            """

        @Test("A member is cloned there, fetches WAL there, is repaired by a delta, and falls back")
        func story() throws {
            let cluster = try Arena.makeCluster(spares: 1, lease: .seconds(4))
            let member = cluster.spares[0]
            try member.configure(["clone_from": "repository"])
            try Arena.trial(on: cluster, once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                _ = try primary.value(
                    "create table big as select n, repeat('x', 900) from generate_series(1, 60000) n")
                try makeTablespace("fast", cluster)
                _ = try primary.value(
                    "create table spaced tablespace fast as select generate_series(1, 1000)")
                try cluster.configureBackups(Cluster.noSchedule)
                try primary.order("backup", "create", within: .seconds(240))
                try primary.order("switchover")
                try cluster.until(cluster.isWhole, within: Arena.timeout)

                try member.countTraffic(from: cluster.nodes)
                try expect(member, in: cluster, logs: "is being restored from", member.start)
                let isSmall = try member.countedTraffic() < 55 << 20
                #expect(isSmall && !member.log().contains("not from the backup repository"))

                try member.stop()
                try removeWAL(of: member, cluster)
                let log = try expect(member, in: cluster, logs: "fetching WAL from the backup", member.start)
                #expect(!log.contains("event=clone "))

                let file = try #require(try member.value("select pg_relation_filepath('big')"))
                try Files.overwrite("\(member.dataDirectory)/\(file)", at: 0, with: [1, 2, 3, 4, 5, 6, 7, 8])
                let reinit = { _ = try member.order("reinit", member.name, within: .seconds(240)) }
                try expect(member, in: cluster, logs: "only the files that differ", reinit)
                #expect(!member.log().contains("not from the backup repository"), "\(member.logTail(30))")

                try Tool.run(["chmod", "0", cluster.repository + "/backup"])
                try expect(member, in: cluster, logs: "not from the backup repository", reinit)
                try Tool.run(["chmod", "750", cluster.repository + "/backup"])
                try makeTablespace("later", cluster)
                try expect(member, in: cluster, logs: "tablespaces were created or dropped", reinit)

                try member.order("switchover", "--to", member.name)
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        @Test("A clone keeps what it has restored when the primary is lost")
        func primaryIsLost() throws {
            let cluster = try Arena.makeCluster(spares: 1, lease: .seconds(4))
            let (member, hold) = (cluster.spares[0], cluster.directory + "/hold")
            try cluster.wrapPgBackRest(
                cluster.machine.pgBackRest,
                in: "case \"$*\" in *archive-get*) while test -e \(hold); do sleep 0.1; done ;; esac")
            try member.configure([
                "clone_from": "repository", "pgbackrest_program": cluster.directory + "/pgbackrest",
            ])
            try Arena.trial(on: cluster, once: .counted(2)) { cluster, _ in
                let old = try cluster.primary()
                try makeTablespace("fast", cluster)
                try old.value(
                    "create table big as select generate_series(1, 60000) n",
                    "create table spaced tablespace fast as select generate_series(1, 1000)")
                try cluster.configureBackups(Cluster.noSchedule)
                try old.order("backup", "create", within: .seconds(240))
                try Files.replace(hold, "")
                try member.start()
                try cluster.until("the files are restored", within: Arena.timeout) {
                    Files.exists(member.dataDirectory + ".unfinished/matriarch.restored")
                }
                try expect(member, in: cluster, logs: "only the files that differ") {
                    try old.losePower()
                    try cluster.until("the clone is cancelled") { member.log().contains("event=cancelled") }
                    try Files.removeDurably(hold)
                }
                #expect(!member.log().contains("not from the backup repository"), "\(member.logTail(30))")
                #expect(!Files.exists(member.dataDirectory + "/matriarch.restored"))
            }
        }

        private func makeTablespace(_ name: String, _ cluster: Cluster) throws {
            for node in cluster.nodes + cluster.spares { try node.makeDirectory(onVolume: name) }
            let primary = try cluster.primary()
            _ = try primary.value("create tablespace \(name) location '\(primary.volume)/\(name)'")
        }

        /// - Returns: what the member has logged meanwhile.
        @discardableResult
        private func expect(
            _ member: ClusterNode, in cluster: Cluster, logs words: String, _ act: () throws -> Void
        ) throws -> Substring {
            let before = member.log().count
            try act()
            try until(words + " is logged:\n\(member.logTail())", within: Arena.timeout) {
                member.log().dropFirst(before).contains(words)
            }
            try cluster.until(.replica(member.name), seenBy: [member], within: Arena.timeout)
            #expect(try member.value(Self.sum) == "1800031000")
            return member.log().dropFirst(before)
        }

        /// A switchover in between puts a fork into the WAL that only the archive has.
        private func removeWAL(of member: ClusterNode, _ cluster: Cluster) throws {
            let needed = try cluster.primary().switchWAL()
            try cluster.primary().order("switchover")
            let primary = try cluster.primary()
            let fork = try primary.switchWAL()
            try cluster.until("the primary has removed \(needed)", within: Arena.timeout) {
                for _ in 1...4 { _ = try primary.switchWAL() }
                _ = try primary.value(Self.dropSlot, "checkpoint")
                return try WALFiles(in: primary.dataDirectory).segments.allSatisfy {
                    $0.suffix(16) > fork.suffix(16)
                }
            }
        }
    }
}
