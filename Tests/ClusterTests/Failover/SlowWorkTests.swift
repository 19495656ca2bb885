import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    /// A process that is stopped by a signal stands for one that needs minutes.
    @Suite(
        "Slow replay, recovery and checkpoints", .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct SlowWorkTests {
        private func trial(_ body: (Cluster, Trial) throws -> Void) throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                try Arena.untilPromisesAreOver(cluster, lease: Arena.lease)
                try body(cluster, trial)
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        /// Stops the child of the postmaster that has this in its title, as soon as there is one.
        @discardableResult
        private func halt(_ title: String, on node: ClusterNode) throws -> Processes.Entry {
            let found = try #require(
                ProgressTimeout.run(Arena.timeout, every: .milliseconds(2)) { _ -> Processes.Entry? in
                    let postmaster = PostmasterFile(in: node.dataDirectory)?.pid
                    let children = postmaster.flatMap { try? ProcessTable.children(of: $0) }
                    return children?.first { ProcessTable.title(of: $0.pid).contains(title) }
                })
            Processes.signal(SIGSTOP, found)
            return found
        }

        /// About 60 MB of WAL, which every standby has received afterwards.
        private func load(_ cluster: Cluster) throws {
            let session = try Session(try cluster.primary().database, within: .seconds(10))
            try session.run("create table bulk as select generate_series(1, 1000000)", within: Arena.timeout)
            let end = try #require(try session.value("select pg_current_wal_lsn()"))
            try cluster.until("the standbys have received it", within: Arena.timeout) {
                try session.value("select count(*) from pg_stat_replication where flush_lsn >= '\(end)'")
                    == "2"
            }
        }

        @Test("A standby that finishes its replay takes over from a primary in crash recovery", .tags(.slow))
        func recoveryIsOutrun() throws {
            try trial { cluster, _ in
                let old = try cluster.primary()
                // Replay waits for a lock. A startup process that was stopped while idle would look finished
                // as soon as its stream ends.
                try old.order("config", "set", "max_standby_streaming_delay=1h")
                let writer = try Session(old.database, within: .seconds(10))
                try writer.run("create table report ()")
                let readers = try cluster.others(than: old).map { standby in
                    try cluster.until("\(standby.name) has the table and the setting") {
                        try standby.value(
                            "select to_regclass('report') || current_setting('max_standby_streaming_delay')")
                            == "report1h"
                    }
                    let reader = try Session(standby.database, within: .seconds(10))
                    try reader.run("begin; table report")
                    return reader
                }
                try writer.run("truncate report")
                try load(cluster)
                try cluster.until("the primary knows of both backlogs") {
                    try old.command("explain").output.split(separator: "to replay its WAL").count == 3
                }
                try old.kill(.postmaster)
                try halt("startup", on: old)
                for reader in readers { try reader.run("rollback") }
                try cluster.until(.primary(isNot: old.name), within: Arena.timeout)
                #expect(old.log().contains("rule=abandon-recovery"))
                try cluster.until(cluster.isWhole, within: Arena.timeout)
            }
        }

        @Test("A restarted standby that still replays holds no failover up", .tags(.slow))
        func restartedStandby() throws {
            try trial { cluster, trial in
                let old = try cluster.primary()
                let (slow, quick) = (cluster.others(than: old)[0], cluster.others(than: old)[1])
                try load(cluster)
                try slow.kill(.postmaster)
                let replay = try halt("startup recovering", on: slow)
                try trial.writesGoOn()
                try old.losePower()
                // The signal may have stopped replay while it held a lock. Postgres then answers no query,
                // which simulates a hang and not slow replay. In that case replay is stopped a moment later.
                var timeouts = 0
                try cluster.until("\(quick.name) is the writable primary", within: Arena.timeout) {
                    let count = slow.log().ranges(of: "warning: Postgres does not answer").count
                    if count > timeouts {
                        timeouts = count
                        Processes.signal(SIGCONT, replay)
                        pause(.milliseconds(2))
                        Processes.signal(SIGSTOP, replay)
                    }
                    return (try? quick.view()).map { $0.primary == quick.name && $0.writable } == true
                }
                try trial.writesGoOn()
                Processes.signal(SIGCONT, replay)
                try cluster.until(.counted(1), seenBy: [quick], within: Arena.timeout)
            }
        }

        @Test("A switchover outlasts a checkpoint of 35 s, in which clients write", .tags(.slow))
        func longCheckpoint() throws {
            try trial { cluster, trial in
                let old = try cluster.primary()
                let target = cluster.others(than: old)[0]
                let checkpointer = try halt("checkpointer", on: old)
                #expect(
                    try old.command("switchover", "--dry-run", "--json").output.contains("downtime_seconds"))
                try old.order("switchover", "--to", target.name, "--no-wait")
                try cluster.until("the status tells of the checkpoint", within: Arena.timeout) {
                    let told = try target.view().member(old.name)?.reason?.firstMatch(
                        of: #/written in (\d+) s/#)
                    return told.flatMap { Int($0.1) } ?? 0 >= 35
                }
                try trial.writesGoOn()
                Processes.signal(SIGCONT, checkpointer)
                try cluster.until(.primary(is: target.name), within: Arena.timeout)
            }
        }

        @Test("A switchover waits for a target that is starting after a loss of power", .tags(.slow))
        func startingTarget() throws {
            try trial { cluster, _ in
                let old = try cluster.primary()
                let target = cluster.others(than: old)[0]
                try target.losePower()
                try target.returnPower()
                try old.order("switchover", "--to", target.name)
                #expect(try cluster.primary().name == target.name)
            }
        }

        @Test("A rolling restart outlasts its timeouts while a standby replays", .tags(.slow))
        func rollingRestart() throws {
            let cluster = try Arena.makeCluster()
            for node in cluster.nodes { try node.configure(["stop_timeout": "5s"]) }
            try Arena.trial(on: cluster, once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                let slow = cluster.others(than: primary)[0]
                try load(cluster)
                let (former, end) = (slow.postgresProcess("startup"), Moment.current + .seconds(45))
                let brake = try Routine("brake", state: Processes.Entry?.none) { replay in
                    if replay == nil || replay == former {
                        replay = slow.postgresProcess("startup recovering")
                    }
                    guard let replay, replay != former, .current < end else { return pause(.milliseconds(5)) }
                    Processes.signal(SIGSTOP, replay)
                    pause(.seconds(1))
                    Processes.signal(SIGCONT, replay)
                    pause(.milliseconds(5))
                }
                defer { brake.stop() }
                let said = try primary.command("restart", "--rolling", within: .seconds(240))
                #expect(said.status == 0 && (said.output + said.error).contains("left to replay"), "\(said)")
                try trial.expectNothingLost()
            }
        }

        @Test(
            "A walreceiver that waits for its disk is not killed", .tags(.slow),
            .enabled(if: HangingDisk.isPossible))
        func slowFlush() throws {
            let cluster = try Arena.makeCluster()
            let disks = try cluster.nodes.map { node in
                try node.configure(["wal_directory": node.volume + "/wal"])
                return try HangingDisk(at: node.ownVolume, megabytes: 800)
            }
            defer { for disk in disks { try? disk.remove() } }
            try Arena.trial(on: cluster, once: .counted(2)) { cluster, trial in
                let old = try cluster.primary()
                let slow = cluster.others(than: old)[0]
                let (disk, postmaster) = (HangingDisk(madeAt: slow.ownVolume), try slow.process(.postmaster))
                try Arena.untilPromisesAreOver(cluster, lease: Arena.lease)
                try disk.hang()
                try cluster.until("it waits for the disk") {
                    slow.postgresProcess("walreceiver")?.state == "D"
                }
                try old.kill(.postmaster)
                try cluster.until("its gate is shut") {
                    !Files.exists(slow.runtimeDirectory + "/upstream.conf")
                }
                pause(.seconds(3))
                try disk.goOn()
                try cluster.until(cluster.isSettled, within: Arena.timeout)
                #expect(Processes.isAlive(postmaster), "\(slow.logTail(30))")
                try trial.expectNothingLost()
            }
        }

        @Test("A query that holds up replay is named, and its standby is not ready", .tags(.slow))
        func heldUp() throws {
            try trial { cluster, _ in
                let primary = try cluster.primary()
                let standby = cluster.others(than: primary)[0]
                try primary.order("config", "set", "maximum_replay_time=1s", "max_standby_streaming_delay=1h")
                let writer = try Session(primary.database, within: .seconds(10))
                let reader = try Session(standby.database, within: .seconds(10))
                try writer.run("create table report ()")
                try cluster.until("the standby has the table and the setting") {
                    try reader.value(
                        "select to_regclass('report') || current_setting('max_standby_streaming_delay')")
                        == "report1h"
                }
                let pid = try #require(try reader.value("select pg_backend_pid()"))
                try reader.run("begin; select from report")
                try writer.run(
                    "drop table report; select pg_logical_emit_message(true, 't', repeat('x', 999999))")
                try cluster.until("doctor names the query") {
                    try primary.command("doctor").output.contains("holds up WAL replay: process \(pid) ")
                }
                try cluster.until("the standby is not ready", within: Arena.timeout) {
                    try primary.view().member(standby.name)?.notReady?.map(\.check) == ["replay"]
                }
                #expect(try primary.command("status", "--check").status == 1)
                try reader.run("commit")
                try cluster.until("it is ready again") {
                    try primary.view().member(standby.name)?.ready == true
                }
            }
        }
    }
}
