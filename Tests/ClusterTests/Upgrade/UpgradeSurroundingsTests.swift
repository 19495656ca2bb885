import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "What surrounds a major upgrade", .tags(.upgrade), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct UpgradeSurroundingsTests {
        @Test("The clients of a PgBouncer lose no transaction", .requiresTools("pgbouncer"))
        func pooled() throws {
            let directory = try TemporaryDirectory("pgbouncer", owner: "postgres")
            let cluster = try Arena.makeCluster(settings: ["pgbouncer_socket": "/nowhere/.s.PGSQL.6432"])
            defer { _ = try? cluster.destroy() }
            let beside = cluster.nodes[2]
            try beside.configure(["pgbouncer_socket": directory.file(".s.PGSQL.6432")])
            try cluster.start()
            try cluster.until(.counted(2), within: Arena.timeout)
            let primary = try cluster.primary()
            let pooler = try PgBouncer(before: beside.entrance, in: directory)
            try pooler.pgbench(["-i", "-q"])
            // pgbench ends with the first error of its only client.
            let load = try pooler.start(["-n", "-R", "100", "-T", "600"])
            defer { withExtendedLifetime(pooler) { PgBouncer.end(load) } }
            func awaitTransactions() throws {
                let count = "select count(*) from pgbench_history"
                let before = try #require(try primary.value(count))
                try cluster.until("the load commits, or has ended", within: Arena.timeout) {
                    try primary.value("select (\(count)) > \(before) + 50") == "t"
                        || load.wait(until: BootClock.now()) != nil
                }
            }
            try awaitTransactions()
            try primary.upgrade()
            try awaitTransactions()
            #expect(load.wait(until: BootClock.now()) == nil, "\(load.captured(.error))")
        }

        @Test("Defaults of roles and databases, and a trigger against DDL, do not hinder it, and stay")
        func defaults() throws {
            let cluster = try Arena.makeCluster(nodes: 1)
            defer { _ = try? cluster.destroy() }
            try cluster.start()
            try cluster.until(.writable, within: Arena.timeout)
            let node = cluster.nodes[0]
            let session = try Session(node.database, within: .seconds(10))
            for statement in ["create role shop", "create database shop"] { try session.run(statement) }
            var shop = node.database
            shop.database = "shop"
            try Session(shop, within: .seconds(10)).run(
                """
                create table "bücher" as select 1 as id;
                create function ban() returns event_trigger language plpgsql as $$ begin raise 'no'; end $$;
                create event trigger no_ddl on ddl_command_start execute function ban();
                alter database shop set role = shop;
                alter database shop set default_transaction_read_only = on;
                alter database shop set client_encoding = 'SJIS';
                alter role matriarch_admin set statement_timeout = '1ms';
                alter role matriarch_admin set idle_session_timeout = '1ms'
                """)
            let defaults = """
                select string_agg(entry, ' ' order by entry) from pg_db_role_setting, unnest(setconfig) entry
                where (setrole = 0 or setrole = 'matriarch_admin'::regrole) and entry !~ '^matriarch[.]'
                """
            let before = try node.value(defaults)
            let said = try node.upgrade()
            #expect(!said.contains("warning"), "\(said)")
            try cluster.until("the upgrade finishes by itself") {
                try node.view().upgrade?.phase == "finished"
            }
            let after = try node.value(defaults)
            #expect(after == before)
            let upgraded = try Session(shop, within: .seconds(10))
            try upgraded.run("set role none; set client_encoding = 'UTF8'")
            #expect(try upgraded.value("select count(*) from pg_stats where tablename = 'bücher'") == "1")
        }

        @Test("The check begins only if it fits below disk_read_only_at")
        func room() throws {
            let cluster = try Arena.makeCluster(nodes: 1, settings: ["disk_read_only_at": "50%"])
            defer { _ = try? cluster.destroy() }
            let node = cluster.nodes[0]
            try cluster.putDataOnSmallDisks()
            try cluster.start()
            try cluster.until(.writable, within: Arena.timeout)
            let dryRun = try NewPostgres.upgrade + ["--dry-run"]
            func expect(_ status: Int32, _ text: String) throws {
                let outcome = try node.command(dryRun, within: .seconds(300))
                #expect(outcome.status == status && outcome.output.contains(text), "\(outcome)")
            }
            try expect(1, "B are left before the disk is 50% full (disk_read_only_at)")
            try node.order("config", "set", "disk_read_only_at=off")
            try expect(0, "no member found a problem")
            try Tool.run(["fallocate", "--length=400M", node.directory + "/disk/filler"])
            try expect(1, "B are left: free some disk space")
        }
    }
}
