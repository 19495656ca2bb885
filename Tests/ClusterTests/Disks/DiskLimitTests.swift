import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Disks that fill", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct DiskLimitTests {
        private static let refusal = "in a read-only transaction"
        private static let reason = "show matriarch.read_only_reason"

        private func refusal(at endpoint: Endpoint) -> String? {
            do {
                try Session(endpoint, within: .seconds(20)).run("insert into notes values ('a note')")
                return nil
            } catch { return "\(error)" }
        }

        /// Writes until they stay refused: at first the members make room by removing WAL.
        private func fill(through endpoint: Endpoint, with script: String, in cluster: Cluster) throws {
            for _ in 0..<20 {
                let error = #expect(throws: LabError.self) {
                    try PgBench.run(endpoint, ["-f", script, "-R", "150"], clients: 2, for: .seconds(300))
                }
                try #require(
                    error?.description.contains(Self.refusal) == true, "\(String(describing: error))")
                let calm = Moment.current + .seconds(15)
                try cluster.until("writes come back, or stay away") {
                    refusal(at: endpoint) == nil || .current > calm
                }
                if .current > calm { return }
            }
            Issue.record("writes came back each time")
        }

        /// Members differ by the WAL that they keep, and a primary with more room rightly lets writes in.
        private func levelDisks(of cluster: Cluster, refusing endpoint: Endpoint) throws {
            let primary = try cluster.primary()
            for node in [primary, primary] + cluster.others(than: primary) {
                try Session(node.database, within: .seconds(10)).run("checkpoint", within: Arena.timeout)
            }
            for disk in cluster.nodes.map({ $0.directory + "/disk" }) {
                let spare = Int(try Files.freeBytes(at: disk)) - (63 << 20)
                if spare > 0 { try Tool.run(["fallocate", "--length=\(spare)", disk + "/filler"]) }
            }
            try cluster.until("writes are refused") { refusal(at: endpoint)?.contains(Self.refusal) == true }
        }

        @Test(
            "pgbench fills all disks: writes stop, reads and a failover go on, and a drop brings writes back")
        func allFillTogether() throws {
            let cluster = try Arena.makeCluster()
            try cluster.putDataOnSmallDisks()
            try cluster.start()
            try cluster.until(.counted(2), within: Arena.timeout)
            let first = try cluster.primary()
            let survivor = cluster.others(than: first)[0]
            var application = survivor.entrance
            (application.user, application.password) = ("shop", "shop")
            try Session(first.entrance, within: .seconds(10)).run(
                """
                create role shop login password 'shop'; create table notes (text text);
                create table orders (text text); alter table orders alter text set storage plain;
                grant all on notes, orders to shop
                """)
            let cloned = cluster.nodes.map { $0.log().ranges(of: "event=clone ").count }
            let begun = try Session(application, within: .seconds(10))
            try begun.run("begin; insert into notes values ('never committed')")

            let script = cluster.directory + "/fill.sql"
            try cluster.machine.write(
                "insert into orders select repeat('x', 7000) from generate_series(1, 10);", to: script)
            try fill(through: application, with: script, in: cluster)
            try cluster.until("the alarms name the table") {
                first.log().contains("event=disk-read-only")
                    && cluster.nodes.contains { $0.log().contains(#/public.orders in .*event=disk-filling/#) }
            }
            #expect(try survivor.order("status").output.contains("(disk_read_only_at): a disk on"))
            try cluster.until("the open transaction is ended") { (try? begun.run("select 1")) == nil }

            try levelDisks(of: cluster, refusing: application)
            try first.losePower()
            try cluster.until(.primary(isNot: first.name), seenBy: [survivor], within: Arena.timeout)
            #expect(refusal(at: application)?.contains(Self.refusal) == true)
            let reader = try Session(application, within: .seconds(20))
            #expect(try reader.value(Self.reason)?.contains("a disk is nearly full") == true)
            // This sets hint bits, so it writes an image of each page to the WAL.
            #expect(try reader.value("select count(*) > 0 from orders", within: Arena.timeout) == "t")
            try first.returnPower()
            try cluster.until(cluster.isWhole, within: Arena.timeout)

            let rescue = try Session(survivor.entrance, within: .seconds(20))
            try rescue.run("vacuum notes")
            try rescue.run("drop table orders")
            try cluster.until("applications write again", within: Arena.timeout) {
                refusal(at: application) == nil
            }
            #expect(try reader.value(Self.reason) == "")
            try cluster.until("the operator's role is as it was") {
                try rescue.value("select rolconfig is null from pg_roles where rolname = current_user") == "t"
            }
            for node in cluster.nodes {
                let lines = node.log().split(separator: "\n")
                let failures = lines.filter { $0.contains("PANIC") || $0.contains("No space left") }
                #expect(failures == [], "on \(node.name); \(first.name) was the primary")
            }
            #expect(cluster.nodes.map { $0.log().ranges(of: "event=clone ").count } == cloned)
            try cluster.destroy()
        }

        @Test("A standby that a load has filled comes back when the primary's table is truncated")
        func standbyFills() throws {
            let cluster = try Arena.makeCluster()
            defer { _ = try? cluster.destroy() }
            try cluster.putDataOnSmallDisks()
            try cluster.start()
            try cluster.until(.counted(2), within: Arena.timeout)
            let primary = try cluster.primary()
            let standby = cluster.others(than: primary)[0]
            let session = try Session(primary.entrance, within: .seconds(10))
            try session.run("create table bulk (text text); alter table bulk alter text set storage plain")
            // Its disk is smaller for a while, so that it fills before the others.
            let disk = standby.directory + "/disk"
            try Tool.run(["mount", "-o", "remount,size=300m", disk])
            try session.run(
                "insert into bulk select repeat('x', 7000) from generate_series(1, 25000)",
                within: Arena.timeout)
            try cluster.until("\(standby.name) has stopped, and says what to do", within: Arena.timeout) {
                try primary.view().member(standby.name)?.reason?.contains("shrinks enough to fit") == true
            }
            // The disk has the others' size again, and is full of this member's own WAL. Neither its agent
            // nor a Postgres that it has started again may see the room in between.
            try standby.haltEverything()
            try Tool.run(["mount", "-o", "remount,size=700m", disk])
            try fillWithWAL(standby)
            standby.signalEverything(SIGCONT)
            try session.run("truncate bulk; create table after as select 1 as one")
            try awaitClone(of: standby, in: cluster)
        }

        @Test("A standby that runs on a full disk, and can receive nothing there, comes back too")
        func runningStandbyFills() throws {
            let cluster = try Arena.makeCluster()
            defer { _ = try? cluster.destroy() }
            try cluster.putDataOnSmallDisks()
            try cluster.start()
            try cluster.until(.counted(2), within: Arena.timeout)
            let primary = try cluster.primary()
            let standby = cluster.others(than: primary)[0]
            let postmaster = try standby.process(.postmaster)
            // Replay goes on in what is left, but no segment fits there.
            try fillWithWAL(standby, leaving: 8)
            let session = try Session(primary.entrance, within: .seconds(10))
            for _ in 0..<4 {
                try session.run("select pg_logical_emit_message(false, '', ''), pg_switch_wal()")
            }
            try session.run("create table after as select 1 as one")
            try cluster.until("\(standby.name) says what to do", within: Arena.timeout) {
                try primary.view().member(standby.name)?.reason?.contains("shrinks enough to fit") == true
            }
            #expect(Processes.isAlive(postmaster))
            try awaitClone(of: standby, in: cluster)
        }

        private func fillWithWAL(_ node: ClusterNode, leaving megabytes: Int = 1) throws {
            let filler = node.directory + "/disk/data/pg_wal/00000001000000FF00000001"
            let free = Int(try Files.freeBytes(at: node.directory + "/disk"))
            try Tool.run(["fallocate", "--length=\(free - (megabytes << 20))", filler])
        }

        private func awaitClone(of standby: ClusterNode, in cluster: Cluster) throws {
            try cluster.until("\(standby.name) is cloned and has the new table", within: .seconds(180)) {
                standby.log().contains("too full to replay WAL")
                    && (try? standby.value("select one from after")) == "1"
            }
            try cluster.until(cluster.isWhole, within: Arena.timeout)
        }

        @Test("After a load at full speed on equal disks, a truncate brings all members back")
        func loadAtFullSpeed() throws {
            let cluster = try Arena.makeCluster()
            try cluster.putDataOnSmallDisks()
            try Arena.trial(on: cluster, once: .counted(2)) { cluster, _ in
                var application = try cluster.primary().entrance
                try Session(application, within: .seconds(10)).run(
                    """
                    create role shop login password 'shop'; create table bulk (text text);
                    alter table bulk alter text set storage plain; grant all on bulk to shop
                    """)
                (application.user, application.password) = ("shop", "shop")
                let script = cluster.directory + "/fill.sql"
                try cluster.machine.write(
                    "insert into bulk select repeat('x', 7000) from generate_series(1, 3000);", to: script)
                #expect(throws: LabError.self) {
                    try PgBench.run(application, ["-f", script], clients: 4, for: .seconds(120))
                }
                try cluster.until("the operator has truncated the table", within: Arena.timeout) {
                    (try? Session(cluster.nodes[0].entrance, within: .seconds(10)).run("truncate bulk"))
                        != nil
                }
                try cluster.until(cluster.isWhole, within: .seconds(120))
            }
        }

        @Test("No restore takes a disk to the limit")
        func restoresStayBelow() throws {
            let cluster = try Arena.makeCluster(nodes: 1, settings: ["disk_read_only_at": "50%"])
            defer { _ = try? cluster.destroy() }
            try cluster.putDataOnSmallDisks()
            let (node, disk) = (cluster.nodes[0], cluster.nodes[0].directory + "/disk")
            try Tool.run(["mount", "-o", "remount,size=1600m", disk])
            try cluster.start()
            try cluster.until(.writable, within: Arena.timeout)
            try cluster.configureBackups(Cluster.noSchedule)
            try node.order("backup", "create")
            // A restore has the primary end its segment. With recycled segments at hand that takes no room.
            let session = try Session(node.database, within: .seconds(10))
            let recycled = "select count(*) > 3 from pg_ls_waldir() where length(name) = 24 and name > "
            try node.order("config", "set", "min_wal_size=160MB")
            for _ in 0..<12 {
                try session.run("select pg_logical_emit_message(false, '', ''), pg_switch_wal()")
            }
            try cluster.until("Postgres has recycled its segments", within: Arena.timeout) {
                try session.run("select pg_logical_emit_message(false, '', '')")
                try session.run("checkpoint", within: Arena.timeout)
                return try session.value(recycled + "pg_walfile_name(pg_current_wal_lsn())") == "t"
            }
            let used = try Files.space(at: disk).used
            try Tool.run(["fallocate", "--length=\((770 << 20) - used)", disk + "/filler"])
            let restore = ["restore", "--latest", "--directory", disk + "/copy", "--port", "5999"]
            for words in [["backup", "verify"], restore, restore + ["--repository", cluster.repository]] {
                let outcome = try node.command(words, within: .seconds(120))
                #expect(
                    outcome.status != 0 && outcome.error.contains("50% full (disk_read_only_at)"),
                    "\(outcome)")
            }
            #expect(!node.log().contains("event=disk-read-only") && !Files.exists(disk + "/copy"))
        }

        @Test("A slot keeps its WAL until the disk is short, and a small one until the disk is nearly full")
        func slotGivesWay() throws {
            let cluster = try Arena.makeCluster(nodes: 1, settings: ["disk_read_only_at": "50%"])
            defer { _ = try? cluster.destroy() }
            try cluster.putDataOnSmallDisks()
            try cluster.start()
            try cluster.until(.writable, within: Arena.timeout)
            let node = cluster.nodes[0]
            let session = try Session(node.database, within: .seconds(10))
            func slotState(afterWriting segments: Int) throws -> String? {
                for _ in 0..<segments {
                    try session.run("select pg_logical_emit_message(false, '', ''), pg_switch_wal()")
                    try session.run("checkpoint", within: Arena.timeout)
                }
                return try session.value("select wal_status from pg_replication_slots")
            }
            func untilLost() throws {
                try cluster.until("the slot is given up", within: Arena.timeout) {
                    try slotState(afterWriting: 1) == "lost"
                }
                try session.run("select pg_drop_replication_slot('forgotten')")
            }
            let create = "select pg_create_physical_replication_slot('forgotten', true)"
            try session.run(create)
            #expect(try slotState(afterWriting: 12) == "extended")
            try untilLost()
            #expect(!node.log().contains("event=disk-read-only"))

            // Another file takes the disk past the limit. The slot is not the cause, so it stays.
            try session.run("checkpoint", within: Arena.timeout)
            try session.run(create)
            let filler = node.directory + "/disk/filler"
            let disk = try Files.space(at: node.directory + "/disk")
            let length = (disk.used + disk.free) * 58 / 100 - disk.used
            try Tool.run(["fallocate", "--length=\(length)", filler])
            try cluster.until("the metrics say so") {
                let metrics = try node.get("/metrics").body
                return metrics.contains(#/matriarch_disk_read_only\{.*\} 1/#)
                    && metrics.contains(#/matriarch_disk_used_ratio\{.*\} 0\.[56]/#)
            }
            try cluster.until("an event says so") { node.log().contains("event=disk-read-only") }
            #expect(try slotState(afterWriting: 1) == "reserved")
            try untilLost()
            try Files.removeDurably(filler)
            try cluster.until("writes are let in again") {
                try node.get("/metrics").body.contains(#/matriarch_disk_read_only\{.*\} 0/#)
                    && node.log().contains("event=disk-writable")
            }
            #expect(!node.log().contains("No space left"))
        }
    }
}

extension Cluster {
    /// Each node gets 700 MB of its own, at `disk` in its directory.
    func putDataOnSmallDisks() throws {
        for node in nodes {
            let place = node.directory + "/disk"
            try machine.makeDirectory(place)
            try node.configure(["data_directory": place + "/data"])
            _ = try SmallDisk(at: place, kilobytes: 700 << 10)
        }
    }
}
