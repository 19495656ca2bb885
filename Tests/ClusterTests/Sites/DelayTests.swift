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
