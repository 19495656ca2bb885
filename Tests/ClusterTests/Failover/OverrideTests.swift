import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("An operator's override", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct OverrideTests {
        @Test("Two of three machines are gone for good: the third goes on when told, and takes one back")
        func majorityGone() throws {
            let cluster = try Arena.makeCluster()
            do {
                try cluster.start()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try loseTheMajority(cluster)
            } catch {
                Issue.record("logs: \(try cluster.keepLogs())")
                try cluster.destroy()
                throw error
            }
            try cluster.destroy()
        }

        @Test("The survivor continues on a timeline that its Postgres followed while its agent was down")
        func unrecordedTimeline() throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease)
            defer { _ = try? cluster.destroy() }
            let (old, standbys) = try cluster.startUntilReady()
            let (new, left) = (standbys[0], standbys[1])
            try left.signalAgent(SIGKILL)
            _ = try left.waitForAgent(within: Arena.timeout)
            try old.order("switchover", "--to", new.name)
            _ = try new.value("create table after_switchover as select 1", at: new.database)
            // The former primary passes the new timeline on to the survivor, which still streams from it.
            try cluster.until("\(left.name) has the table", within: Arena.timeout) {
                try left.value("select to_regclass('after_switchover')", at: left.database) != nil
            }
            try [old, new].losePower()
            try left.start()

            try cluster.until("the survivor names the way out", within: Arena.timeout) {
                try left.command("status").output.contains("matriarch quorum force")
            }
            let plan = try left.order("quorum", "force", "--dry-run")
            #expect(plan.output.contains("outside the timeline history"), "\(plan.output)")
            try left.order("quorum", "force", "--yes")
            try cluster.until(.primary(is: left.name), seenBy: [left], within: Arena.timeout)
            _ = try left.value("insert into after_switchover values (2)", at: left.entrance)

            for node in [old, new] {
                try node.returnPower()
                try cluster.until("\(node.name) has both rows", within: Arena.timeout) {
                    (try? node.value("select count(*) from after_switchover", at: node.database)) == "2"
                }
            }
        }

        @Test(
            "Of two survivors, the one on the later timeline is used, or else its data is kept", .tags(.slow),
            arguments: [true, false])
        func twoSurvivors(isLaterOneThere: Bool) throws {
            let cluster = try Arena.makeCluster(nodes: 5, lease: Arena.longLease)
            defer { _ = try? cluster.destroy() }
            let (old, standbys) = try cluster.startUntilReady()
            try cluster.until("all five members vote", within: Arena.timeout) {
                try old.command("status", "--json").output.ranges(of: #""voter":true"#).count == 5
            }
            let (new, earlier, later) = (standbys[0], standbys[2], standbys[3])
            try later.signalAgent(SIGKILL)
            _ = try later.waitForAgent(within: Arena.timeout)
            try earlier.losePower()
            try old.order("switchover", "--to", new.name)
            _ = try new.value("create table after_switchover ()")
            let table = "select to_regclass('after_switchover')"
            try cluster.until("\(later.name) has the table", within: Arena.timeout) {
                try later.value(table) != nil
            }
            try [old, new, standbys[1]].losePower()
            try earlier.returnPower()
            if isLaterOneThere { try later.start() }
            let primary = isLaterOneThere ? later : earlier
            try cluster.until("the dry run names the survivor to promote", within: Arena.timeout) {
                try earlier.command("quorum", "force", "--dry-run").output
                    .contains("the only voter will be \(primary.name)")
            }
            try earlier.order("quorum", "force", "--yes")
            try cluster.until(.primary(is: primary.name), seenBy: [earlier], within: Arena.timeout)
            if !isLaterOneThere { try later.start() }
            _ = try primary.value("create table after_force ()", at: primary.entrance)
            for node in [earlier, later] {
                try cluster.until("\(node.name) has the new table", within: Arena.timeout) {
                    (try? node.value("select to_regclass('after_force')")) == "after_force"
                }
                #expect(try (node.value(table) != nil) == isLaterOneThere)
            }
            #expect(Files.exists(later.dataDirectory + ".previous/matriarch.keep") != isLaterOneThere)
        }

        private func loseTheMajority(_ cluster: Cluster) throws {
            let primary = try cluster.primary()
            let writer = Writer(through: cluster.entrances)
            try Writer.prepare(primary.entrance)
            try writer.start()
            defer { writer.stop() }
            try cluster.until("the writers write") { writer.count > 50 }
            let left = try #require(cluster.others(than: primary).first)
            let gone = cluster.others(than: left)
            // A commit waits for one standby, which need not be the survivor: what is there by now is safe.
            let safe = Moment.current
            let end = try Session(primary.database, within: .seconds(30))
                .value("select pg_current_wal_insert_lsn()")
            let survivor = try Session(left.database, within: .seconds(30))
            try cluster.until("\(left.name) has the log up to here") {
                try survivor.value("select pg_last_wal_receive_lsn() >= '\(end ?? "")'") == "t"
            }
            try gone.losePower()
            let names = gone.map(\.name).sorted()

            try cluster.until("the survivor names the way out", within: Arena.timeout) {
                try left.command("status").output.contains("matriarch quorum force")
            }
            let refused = try left.command("failover", "--force", "--no-wait")
            #expect(refused.status == 75, "\(refused.error)")
            let asked = try left.command("quorum", "force")
            #expect(asked.status == 1 && asked.error.contains("--yes"), "\(asked.error)")
            let plan = try left.command("quorum", "force", "--dry-run")
            #expect(plan.status == 0 && plan.output.contains("Nothing was changed"), "\(plan.error)")
            for name in names { #expect(plan.output.contains("\(name) is not reachable"), "\(plan.output)") }
            let wrong = try left.command("quorum", "force", "--yes", "--without", names[0])
            #expect(wrong.status == 75, "\(wrong.output)\(wrong.error)")

            let before = writer.count
            let done = try left.command("quorum", "force", "--yes", "--without", names.joined(separator: ","))
            #expect(done.status == 0, "\(done.output)\(done.error)")
            try cluster.until("writes go on", within: Arena.timeout) { writer.count > before + 20 }
            let twice = try left.command("quorum", "force", "--yes")
            #expect(twice.status == 1 && twice.error.contains("is the leader"), "\(twice.error)")
            let status = try left.command("status", "--json").output
            #expect(status.contains(#""by":"postgres on \#(left.name)""#), "\(status)")

            // One was not lost after all.
            try primary.returnPower()
            try cluster.until(.replica(primary.name), seenBy: [left], within: Arena.timeout)
            let lost = try writer.lost(readingFrom: left.entrance).filter { $0.at < safe }
            #expect(lost.isEmpty, "\(lost.count) writes that the survivor had are lost")
        }
    }
}
