import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Delayed standbys", .tags(.sites), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct DelayTests {
        @Test("A delayed standby keeps a dropped table through a restart, a switchover and a failover")
        func droppedTable() throws {
            let cluster = try Arena.makeCluster(spares: 1, lease: .seconds(4))
            let late = cluster.spares[0]
            try late.configure(["tags": "delay=1h"])
            try Arena.trial(on: cluster, once: .counted(2)) { cluster, trial in
                _ = try cluster.primary().value("create table treasure as select 7 as worth")
                try late.start()
                try cluster.until(.replica(late.name), within: Arena.timeout)
                try cluster.until("the delay is in force") {
                    try late.value("show recovery_min_apply_delay") == "1h"
                }
                let earlier = "insert into treasure values (8)"
                _ = try cluster.primary().value(earlier, "drop table treasure")
                try cluster.until(.counted(2))
                #expect(try late.get("/replica").status == 503)
                #expect(try late.command("switchover", "--to", late.name).status == 1)
                #expect(try late.command("member", "promote-voter", late.name).error.contains("delayed"))
                try failOver(leaving: late, cluster, trial)
                try late.order("restart", late.name)
                try late.order("switchover")
                try cluster.until(cluster.bearsALoss(beside: late), within: Arena.timeout)
                try rescue(from: late, cluster)

                let (log, timeline) = (late.log(), try late.view().timeline)
                try late.stop()
                try late.configure(["tags": "delay=1s"])
                try late.start()
                try cluster.until("it follows the new primary", within: Arena.timeout) {
                    let question = "select received_tli from pg_stat_wal_receiver"
                    return (try? late.value(question)) == timeline.map(String.init)
                }
                #expect(!late.log().contains("event=rewind ") && log.ranges(of: "event=clone ").count == 1)
                try trial.expectNothingLost()
            }
        }

        @Test(
            "A forced quorum promotes the only survivor without waiting for its delay",
            arguments: [true, false])
        func lastSurvivor(isTagged: Bool) throws {
            let cluster = try Arena.makeCluster(nodes: 2, spares: 1, lease: .seconds(4))
            defer { _ = try? cluster.destroy() }
            let late = cluster.spares[0]
            if isTagged { try late.configure(["tags": "delay=1h"]) }
            try cluster.start()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            try late.start()
            try cluster.until(.replica(late.name), within: Arena.timeout)
            if !isTagged {
                _ = try late.value(
                    "alter system set recovery_min_apply_delay = '1h'", "select pg_reload_conf()")
            }
            try cluster.until("the delay is in force") {
                try late.value("show recovery_min_apply_delay") == "1h"
            }
            let end = try cluster.primary().value(
                "create table treasure as select 7 as worth", "select pg_current_wal_lsn()")
            try cluster.until("it has the WAL") {
                try late.value("select pg_last_wal_receive_lsn() >= '\(end ?? "")'") == "t"
            }
            try cluster.nodes.losePower()

            _ = try late.value("select pg_wal_replay_pause()")
            try cluster.until("a pause is not ended", within: Arena.timeout) {
                try late.command("quorum", "force", "--dry-run").error.contains("pg_wal_replay_resume()")
            }
            _ = try late.value("select pg_wal_replay_resume()")
            try cluster.until("the end of the delay is foretold", within: Arena.timeout) {
                try late.command("quorum", "force", "--dry-run").output.contains(
                    "\(late.name) will stop being a delayed standby")
            }
            try late.order(
                "quorum", "force", "--yes", "--without", cluster.nodes.map(\.name).joined(separator: ","))
            try cluster.until(.primary(is: late.name), seenBy: [late], within: Arena.timeout)
            #expect(
                try late.value("update treasure set worth = worth + 1 returning worth", at: late.entrance)
                    == "8")
            try cluster.destroy()
        }

        /// As docs/operate/streaming.md has it.
        private func rescue(from late: ClusterNode, _ cluster: Cluster) throws {
            _ = try late.value("select pg_wal_replay_pause()")
            let local = "-h \(late.runtimeDirectory) -p 5433 -U matriarch_admin"
            let connect = "\(cluster.programs["matriarch"]) --config \(late.configurationPath) connect"
            let dump = "\(late.postgresBin)/pg_dump \(local) -t treasure postgres"
            let copy = try late.run(["sh", "-c", "\(dump) | \(connect) -- postgres"])
            #expect(try cluster.primary().value("select sum(worth) from treasure") == "7", "\(copy)")
            _ = try late.value("select pg_wal_replay_resume()")
        }

        /// Only the delayed standby gets the primary's last WAL.
        private func failOver(leaving late: ClusterNode, _ cluster: Cluster, _ trial: Trial) throws {
            let primary = try cluster.primary()
            let others = cluster.others(than: primary)
            let session = try Session(primary.database, within: .seconds(30))
            for other in others { for node in [primary, late] { try node.cut(from: other) } }
            try session.run("select pg_logical_emit_message(false, '', repeat('x', 99999)), pg_switch_wal()")
            try cluster.until(.primary(isNot: primary.name), seenBy: others, within: Arena.timeout)
            for node in cluster.nodes + [late] { try node.heal() }
            try trial.writesGoOn()
            try cluster.until("the WAL past the fork is set aside") {
                Files.exists(late.dataDirectory + ".diverged")
            }
            try cluster.until(cluster.bearsALoss(beside: late), within: Arena.timeout)
        }
    }
}

extension Cluster {
    fileprivate func bearsALoss(beside late: ClusterNode) -> Condition {
        let whole = Condition.whole((nodes + [late]).map(\.name))
        return Condition("\(whole.what), and only \(late.name) neither votes nor counts") { view in
            whole.holds(view) && view.synchronous.standbys.count == 2
                && view.member(late.name)?.voter == false
        }
    }
}
