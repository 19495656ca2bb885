import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "What a major upgrade leaves to do", .tags(.upgrade), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct UpgradeWorkTests {
        private func untilStatisticsAreGathered(in cluster: Cluster) throws {
            try cluster.until("the statistics are gathered", within: Arena.timeout * 2) {
                let status = try cluster.primary().command("status", "--json").output
                return !status.contains("statistics are being gathered")
                    && !status.contains("It will try again")
            }
        }

        @Test("Outdated extensions are a problem until they are updated, also after a switchover")
        func extensions() throws {
            let cluster = try Arena.makeCluster()
            defer { _ = try? cluster.destroy() }
            let (primary, _) = try cluster.startUntilReady()
            try Session(primary.database, within: .seconds(10)).run(
                "create extension pageinspect; create table names (name text primary key);"
                    + "create index on names (lower(name)); create index on names using gin "
                    + "(to_tsvector('english', name))")
            let said = try primary.upgrade()
            #expect(said.contains(#/pg_upgrade says: .*ALTER EXTENSION "pageinspect" UPDATE/#), "\(said)")
            let kept = primary.stateDirectory + "/logs/upgrade-to-\(NewPostgres.major)"
            #expect(said.contains("pg_upgrade said: ") && said.contains(kept + "/update_extensions.sql"))
            #expect(try Files.list(kept).sorted() == ["pg_upgrade.log", "update_extensions.sql"])
            try primary.order("upgrade", "finish", "--yes")
            try cluster.untilCheckPasses()
            try primary.order("switchover")
            try cluster.untilCheckPasses()
            let work = try cluster.untilProblems("upgrade-work", count: 1)[0]
            let session = try Session(try cluster.primary().database, within: .seconds(10))
            for statement in work.statements { try session.run(statement) }
            try cluster.untilProblems("upgrade-work", count: 0)
        }

        @Test("Partitioned tables get statistics, and a table that can't be analyzed stops no other")
        func statistics() throws {
            let cluster = try Arena.makeCluster(nodes: 1)
            defer { _ = try? cluster.destroy() }
            try cluster.start()
            try cluster.untilCheckPasses()
            let node = cluster.nodes[0]
            try Session(node.database, within: .seconds(10)).run(
                """
                create function inner_one(int) returns int immutable language sql as 'select $1';
                create function outer_one(int) returns int immutable language plpgsql
                    as 'begin return inner_one($1); end';
                create table broken with (autovacuum_enabled = off) as select generate_series(1, 90000) n;
                create index on broken (outer_one(n));
                create table orders (id int) partition by range (id);
                create table low partition of orders for values from (0) to (5000) partition by hash (id);
                create table lowest partition of low for values with (modulus 1, remainder 0);
                insert into orders select generate_series(1, 1000);
                create table plain with (autovacuum_enabled = off) as table orders
                """)
            #expect(try node.upgrade().contains("public.outer_one(integer)"))
            try untilStatisticsAreGathered(in: cluster)
            let analyzed = try node.value(
                "select string_agg(distinct tablename, ' ' order by tablename) from pg_stats "
                    + "where schemaname = 'public'")
            #expect(analyzed == "low lowest orders plain")
            let work = try cluster.untilProblems("upgrade-work", count: 1)[0]
            #expect(work.cause.contains("public.broken") && work.cause.contains("inner_one"), "\(work)")
            let file = try #require(work.remedy.firstMatch(of: #/\/\S+/#)?.0)
            try Files.removeDurably(String(file))
            try cluster.untilProblems("upgrade-work", count: 0)
        }

        @Test("An upgrade with Citus is refused")
        func citus() throws {
            let cluster = try Arena.makeCluster(nodes: 1)
            defer { _ = try? cluster.destroy() }
            try cluster.start()
            try cluster.untilCheckPasses()
            // Debian has no package of Citus, so another extension takes its name.
            try Session(cluster.nodes[0].database, within: .seconds(10)).run(
                "create extension hstore; update pg_extension set extname = 'citus' where extname = 'hstore'")
            let refused = try cluster.nodes[0].command(NewPostgres.upgrade, within: .seconds(300))
            #expect(refused.status == 1 && refused.output.contains("Citus would lose"), "\(refused)")
        }

        @Test(
            "A new version of Unicode is shown, and its indexes are an alarm until they are rebuilt",
            .tags(.slotUpgrade), .enabled(if: ChosenPostgres.major == 17))
        func unicode() throws {
            let cluster = try Arena.makeCluster(nodes: 1)
            defer { _ = try? cluster.destroy() }
            try cluster.start()
            try cluster.untilCheckPasses()
            let node = cluster.nodes[0]
            let insert = #"insert into users values (U&'\A7CB')"#
            try Session(node.database, within: .seconds(10)).run(
                """
                create table users (name text collate pg_c_utf8);
                create unique index by_name on users (lower(name)); \(insert);
                create table checked (name text collate pg_c_utf8 check (name = lower(name)))
                """)
            let dryRun = try node.command(
                NewPostgres.upgrade.dropLast() + ["--dry-run"], within: .seconds(300))
            #expect(dryRun.status == 0 && dryRun.output.contains(#/Unicode.*public.by_name/#), "\(dryRun)")
            #expect(try node.upgrade().contains(#/pg_upgrade said: .*Unicode.*public.by_name/#))
            let work = try cluster.untilProblems("upgrade-work", count: 1)[0]
            #expect(work.cause.contains("public.checked") && !work.cause.contains("by_name"), "\(work)")
            let alarm = try cluster.untilProblems("reindex-needed", count: 1)[0]
            #expect(try node.command("status", "--check").status == 1)
            let session = try Session(node.database, within: .seconds(10))
            for statement in alarm.statements { try session.run(statement) }
            try cluster.untilCheckPasses()
            #expect(throws: (any Error).self) { try session.run(insert) }
        }
    }
}
