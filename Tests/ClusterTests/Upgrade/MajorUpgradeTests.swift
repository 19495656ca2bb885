import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "A major upgrade", .tags(.upgrade), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct MajorUpgradeTests {
        private static let orders = """
            create table orders (id serial primary key, note text);
            insert into orders (note) select repeat(md5(n::text), n % 200) from generate_series(1, 5000) n;
            create unlogged table drafts as select 1 as id; select lo_from_bytea(4711, 'large')
            """
        private static let sum = "select md5(string_agg(note, '' order by id)) || lo_get(4711) from orders"

        private func inode(on node: ClusterNode) throws -> String {
            let path = try #require(try node.value("select pg_relation_filepath('orders')"))
            return try Tool.run(["stat", "--format=%i", "\(node.dataDirectory)/\(path)"])
        }

        @Test(
            "Clients are held, standbys keep their files, and the reserve follows at the finish",
            .tags(.plain))
        func upgradeAndFinish() throws {
            let cluster = try Arena.makeCluster(settings: ["proxy_hold_time": "2s"])
            try Arena.trial(on: cluster, once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                try Session(primary.database, within: .seconds(10)).run(Self.orders)
                let sum = try primary.value(Self.sum)
                try cluster.until("all have the table") {
                    cluster.nodes.allSatisfy { (try? $0.value(Self.sum)) == sum }
                }
                let inodes = try cluster.nodes.map(inode)
                let said = try cluster.others(than: primary)[0].upgrade()
                let reserve = try cluster.reserve()
                #expect(said.contains("\(reserve.name) keeps the data of PostgreSQL \(ChosenPostgres.major)"))
                #expect(try primary.order("status").output.contains("can't take over"))
                #expect(try primary.view().synchronous.need == 1)
                #expect(
                    reserve.dataVersion == ChosenPostgres.major && primary.dataVersion == NewPostgres.major)
                try trial.writesGoOn(through: cluster.entrances)
                #expect(
                    !trial.writer.errors.contains { $0.0.contains("no primary") }, "\(trial.writer.errors)")
                #expect(try primary.command("reinit", reserve.name).error.contains("upgrade finish"))

                try primary.order("upgrade", "finish", "--yes")
                try cluster.expectSound(on: NewPostgres.major)
                #expect(try cluster.nodes.map(inode) == inodes)
                #expect(try cluster.nodes.allSatisfy { try $0.value(Self.sum) == sum })
                try cluster.until("the statistics are there") {
                    try primary.value("select count(*) from pg_stats where tablename = 'orders'") == "2"
                }
                #expect(try primary.command("upgrade", "rollback", "--yes").error.contains("is finished"))

                try cluster.until(.counted(2), within: Arena.timeout)
                try primary.losePower()
                try cluster.until(.primary(isNot: primary.name), seenBy: cluster.others(than: primary))
                try primary.returnPower()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        @Test("A rollback says what is lost, and goes back to the reserve")
        func rollback() throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                try Session(primary.database, within: .seconds(10)).run(Self.orders)
                let (sum, before) = (try primary.value(Self.sum), Moment.current)
                try primary.upgrade()
                let reserve = try cluster.reserve()
                try Session(primary.database, within: .seconds(10)).run("update orders set note = 'new'")
                let unagreed = try reserve.command("upgrade", "rollback")
                #expect(unagreed.status == 1 && unagreed.error.contains("is lost"), "\(unagreed)")
                try reserve.order("upgrade", "rollback", "--yes")
                #expect(try cluster.primary().name == reserve.name)
                try cluster.expectSound(on: ChosenPostgres.major)
                #expect(try cluster.nodes.allSatisfy { try $0.value(Self.sum) == sum })
                #expect(try trial.writer.lost(readingFrom: reserve.entrance).allSatisfy { $0.at > before })
            }
        }
    }
}
