import FoundationEssentials
import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Who comes back puts itself right", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct RejoinTests {
        // row 53
        @Test("A former primary that wrote alone is rewound, and what it gave up is kept and told")
        func rewound() throws {
            try Arena.trial(.off) { cluster, trial in
                let lonely = try cluster.primary()
                let told = Story(lonely)
                try makeTablespace(cluster)
                let fault = Moment.current
                try leaveAlone(lonely, cluster)
                try trial.writesGoOn()
                try lonely.heal()
                try cluster.until(.replica(lonely.name), within: Arena.timeout)
                #expect(told.since.contains("rewound to"), "\(told.since)")
                #expect(!told.since.contains("cloned from"), "\(told.since)")
                let kept = try #require(try bundles(of: lonely).last)
                let note = try Files.readText(kept + "/NOTE")
                #expect(note.contains("member    \(lonely.name)\n"))
                #expect(try Files.list(kept).contains { $0.utf8.count == 24 })
                #expect(try spaced(on: lonely) == "1000", "what it wrote alone into the tablespace is gone")
                try dropTablespace(cluster)
                try trial.expectLossOnlyAround(fault)
            }
        }

        @Test(
            "A primary dies in the middle of a long record: who has a piece of it follows without a copy",
            .tags(.slow))
        func brokenRecord() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let others = cluster.others(than: primary)
                let marked = try others.map(Marked.init)
                try amidLongRecord(cluster) { try primary.losePower() }
                try cluster.until(.primary(isNot: primary.name), seenBy: others, within: Arena.timeout)
                try primary.returnPower()
                try cluster.until(cluster.isSettled, within: Arena.timeout)
                for copy in marked { #expect(copy.isSameCopy) }
                try trial.expectNothingLost()
            }
        }

        @Test(
            "A standby crashes too, amid a batch: it lets nobody in and has a piece, and the two go on",
            .tags(.slow))
        func brokenRecordOnClosedStandby() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let others = cluster.others(than: primary)
                let batch = try Session(primary.database, within: .seconds(10))
                try batch.run("create table batch (n int)")
                let parts = (1...80).map { "savepoint s\($0); insert into batch values (\($0))" }
                try batch.run("begin; " + parts.joined(separator: "; "))
                let session = try Session(primary.database, within: .seconds(10))
                try session.run("checkpoint", within: Arena.timeout)
                let redo = "select redo_lsn from pg_control_checkpoint()"
                let standby = try Session(others[0].database, within: .seconds(10))
                try cluster.until("its next start begins amid the batch", within: Arena.timeout) {
                    try standby.run("checkpoint", within: Arena.timeout)
                    return try standby.value(redo) == session.value(redo)
                }
                try amidLongRecord(cluster) {
                    // Stopped first: the others must not have frozen when this one crashes.
                    primary.signalEverything(SIGSTOP)
                    try others[0].kill(.postmaster)
                    try primary.losePower()
                }
                withExtendedLifetime(batch) {}
                try cluster.until(.primary(isNot: primary.name), seenBy: others, within: Arena.timeout)
                // The failover need not wait for this, since the end of WAL in its files counts.
                try cluster.until("its agent has read where its WAL ends", within: Arena.timeout) {
                    others[0].log().contains("standby refuses connections until it receives more")
                }
                try primary.returnPower()
                try cluster.until(cluster.isSettled, within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        /// - Parameter inflict: ends the primary, once both standbys have a piece of a record of 200 MB.
        private func amidLongRecord(_ cluster: Cluster, inflict: () throws -> Void) throws {
            let primary = try cluster.primary()
            let endpoint = primary.database
            let standbys = try cluster.others(than: primary).map {
                try Session($0.database, within: .seconds(10))
            }
            let writing = try Thread.start(name: "long-records") {
                let long = "select count(pg_logical_emit_message(false, 'long', repeat('x', 200000000)))"
                _ = try? Session(endpoint, within: .seconds(10))
                    .run(long + " from generate_series(1, 50)", within: Arena.timeout)
            }
            // With more the rest may be there before the fault.
            let lag = "select pg_last_wal_receive_lsn() - pg_last_wal_replay_lsn() between 2e7 and 1.2e8"
            try cluster.until("both have a part of it", within: Arena.timeout) {
                try standbys.allSatisfy { try $0.value(lag, within: Arena.timeout) == "t" }
            }
            try inflict()
            writing.join()
        }

        // row 71
        @Test(
            "The primary has thrown away the WAL that a standby needs next: it is copied by itself",
            .tags(.slow))
        func outrun() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let away = cluster.others(than: primary)[0]
                try away.losePower()
                let session = try Session(primary.database, within: .seconds(10))
                // It is made again every 10 s, with what there is then.
                let drop = """
                    select pg_drop_replication_slot(slot_name) from pg_replication_slots
                    where not active and slot_type = 'physical' and slot_name like 'matriarch%'
                    """
                let end = try session.value("select substr(pg_walfile_name(pg_current_wal_lsn()), 9)") ?? ""
                let isGone =
                    "select min(substr(name, 9)) > '\(end)' from pg_ls_waldir() where name ~ '^[0-9A-F]{24}$'"
                try cluster.until("the log that it needs is thrown away", within: Arena.timeout) {
                    // Each switch leaves the rest of a segment empty.
                    for _ in 0..<10 {
                        try session.run(
                            "select pg_logical_emit_message(false, 'fill', 'it'), pg_switch_wal()")
                    }
                    try session.run(drop)
                    try session.run("checkpoint", within: .seconds(120))
                    return try session.value(isGone) == "t"
                }
                let told = Story(away)
                try away.returnPower()
                // It tries to stream for half a minute first.
                try cluster.until("it copies", within: Arena.timeout) { told.since.contains("cloned from") }
                try cluster.until(.replica(away.name), within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        @Test("Its own WAL is gone: it is cloned; the old directory is kept until the clone is valid")
        func copied() throws {
            try Arena.trial(.off) { cluster, trial in
                try makeTablespace(cluster)
                let lonely = try cluster.primary()
                let told = Story(lonely)
                try leaveAlone(lonely, cluster)
                try trial.writesGoOn()
                try cluster.until("it has stopped writing") { !trial.watch.writable().contains(lonely.name) }
                try lonely.stop()
                try forgetWAL(of: lonely)
                try lonely.heal()
                try lonely.start()
                let previous = lonely.dataDirectory + ".previous"
                try cluster.until("the old directory is kept", within: Arena.timeout) {
                    Files.exists(previous)
                }
                try cluster.until(.replica(lonely.name), within: Arena.timeout)
                try cluster.until("the old directory is removed") { !Files.exists(previous) }
                #expect(try Files.list(lonely.ownVolume + "/fast").filter { !$0.hasPrefix("PG_") } == [])
                #expect(try spaced(on: lonely) == "1000")
                try dropTablespace(cluster)
                #expect(told.since.contains("can't be rewound"), "\(told.since)")
                #expect(told.since.contains("cloned from"), "\(told.since)")
            }
        }

        @Test("The machine dies in the middle of a rewind: what is torn is never started, but copied anew")
        func tornRewind() throws {
            try Arena.trial(.off) { cluster, trial in
                let lonely = try cluster.primary()
                let told = Story(lonely)
                try leaveAlone(lonely, cluster)
                try trial.writesGoOn()
                try lonely.heal()
                let marker = lonely.dataDirectory + ".rewinding"
                try #require(
                    waitUntil("a rewind changes data", every: .milliseconds(1)) { Files.exists(marker) })
                // Losing power takes longer than a small rewind; a stopped agent finishes nothing meanwhile.
                try lonely.signalAgent(SIGSTOP)
                try lonely.losePower()
                #expect(Files.exists(marker), "it came too late: nothing is torn")
                try lonely.returnPower()
                try cluster.until(.replica(lonely.name), within: Arena.timeout)
                #expect(told.since.contains("a rewind was interrupted"), "\(told.since)")
                #expect(told.since.contains("cloned from"), "\(told.since)")
                #expect(!Files.exists(marker))
            }
        }

        @Test("The machine dies in the middle of a clone: it is made once more")
        func tornCopy() throws {
            try Arena.trial(.off) { cluster, trial in
                let node = cluster.others(than: try cluster.primary())[0]
                let told = Story(node)
                try node.stop()
                try FileManager.default.removeItem(atPath: node.dataDirectory)
                try node.start()
                let unfinished = node.dataDirectory + ".unfinished"
                try #require(
                    waitUntil("a copy is under way", every: .milliseconds(1)) {
                        Files.exists(unfinished + "/backup_label")
                    })
                // Losing power takes longer than a small clone; a stopped agent finishes nothing meanwhile.
                try node.signalAgent(SIGSTOP)
                try node.losePower()
                #expect(!Files.exists(node.dataDirectory), "it came too late: nothing is torn")
                try node.returnPower()
                try cluster.until(.replica(node.name), within: Arena.timeout)
                #expect(told.since.components(separatedBy: "cloned from").count == 3, "\(told.since)")
                #expect(!Files.exists(unfinished))
                try trial.expectNothingLost()
            }
        }

        // MARK: how it gets there

        /// A table in a tablespace outside the data directory, on every node's own disk.
        private func makeTablespace(_ cluster: Cluster) throws {
            let primary = try cluster.primary()
            for node in cluster.nodes { try node.makeDirectory(onVolume: "fast") }
            let session = try Session(primary.database, within: .seconds(10))
            _ = try session.run("create tablespace fast location '\(primary.volume)/fast'")
            _ = try session.run(
                "create table spaced tablespace fast as select generate_series(1, 1000) n")
            try cluster.until("every node has it") {
                try cluster.nodes.allSatisfy { try spaced(on: $0) == "1000" }
            }
        }

        private func dropTablespace(_ cluster: Cluster) throws {
            let session = try Session(try cluster.primary().database, within: .seconds(10))
            _ = try session.run("drop table spaced")
            _ = try session.run("drop tablespace fast")
        }

        private func spaced(on node: ClusterNode) throws -> String? {
            guard let session = try? Session(node.database, within: .seconds(10)) else { return nil }
            return try? session.value("select count(*) from spaced")
        }

        /// Cuts a primary off until another writes; what it took meanwhile is nobody else's.
        private func leaveAlone(_ lonely: ClusterNode, _ cluster: Cluster) throws {
            let session = try Session(lonely.database, within: .seconds(30))
            _ = try session.run("create table if not exists alone (n int)", within: .seconds(30))
            try lonely.cut(.everything)
            if try session.value("select to_regclass('spaced')") != nil {
                _ = try session.run("insert into spaced values (0)", within: .seconds(2))
            }
            // More than one segment, so that there is something between the fork and the end.
            for _ in 0..<2 {
                _ = try session.run("insert into alone select generate_series(1, 1000)", within: .seconds(2))
                _ = try session.run("select pg_switch_wal()", within: .seconds(2))
            }
            // Its own start needs nothing older than this.
            _ = try session.run("checkpoint", within: .seconds(2))
            try cluster.until(
                .primary(isNot: lonely.name), seenBy: cluster.others(than: lonely), within: Arena.timeout)
        }

        /// Removes the WAL of a stopped node that its own start does not need.
        private func forgetWAL(of node: ClusterNode) throws {
            let control = try Tool.run([node.postgresBin + "/pg_controldata", "-D", node.dataDirectory])
            let line = try #require(
                control.split(separator: "\n").first { $0.hasPrefix("Latest checkpoint's REDO WAL file") })
            let needed = String(try #require(line.split(separator: " ").last))
            let directory = node.dataDirectory + "/pg_wal"
            for name in try Files.list(directory) where name.utf8.count == 24 && name < needed {
                try FileManager.default.removeItem(atPath: "\(directory)/\(name)")
            }
        }

        private func bundles(of node: ClusterNode) throws -> [String] {
            let directory = node.dataDirectory + ".diverged"
            return try Files.list(directory).map { "\(directory)/\($0)" }
        }
    }
}

/// What a node's agent has told from now on.
struct Story {
    private let node: ClusterNode
    private let before: Int

    init(_ node: ClusterNode) {
        self.node = node
        before = node.log().utf8.count
    }

    var since: String { String(decoding: node.log().utf8.dropFirst(before), as: UTF8.self) }
}
