import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    /// Three versions ahead: from 15 to 18, or from 14 to 17.
    @Suite(
        "The dry run of a major upgrade", .tags(.upgrade), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct UpgradeCheckTests {
        private var major: String { String(ChosenPostgres.major + 3) }

        private func dryRun(on node: ClusterNode, _ flags: String..., within limit: Duration = .seconds(300))
            throws -> Tool.Outcome
        {
            let programs = try PostgresInstallation.installed(ChosenPostgres.major + 3).bin
            return try node.command(
                ["upgrade", "--to", major, "--bin-directory", programs, "--dry-run"] + flags,
                within: limit)
        }

        private func expect(_ outcome: Tool.Outcome, _ status: Int32, _ texts: String...) {
            #expect(outcome.status == status, "\(outcome)")
            for text in texts { #expect((outcome.output + outcome.error).contains(text), "\(outcome)") }
        }

        private func hasLeftovers(_ node: ClusterNode) -> Bool {
            Files.exists(node.dataDirectory + ".rehearsal")
        }

        @Test("Obstacles are named with their member, and clients write meanwhile")
        func obstacles() throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                let standby = cluster.others(than: primary)[0]
                let session = try Session(primary.database, within: .seconds(10))
                try session.run(#"create database "it's a shop""#)
                try session.run("create extension hstore; create table orders (id serial, tags hstore)")
                let clean = try dryRun(on: standby)
                expect(clean, 0, "pg_upgrade --link took", "no member found a problem")
                #expect(!clean.output.contains("warning"), "\(clean)")

                try session.run("create table handlers (handler regproc)")
                expect(try dryRun(on: standby), 1, "on \(primary.name): pg_upgrade fails", "handlers.handler")

                try session.run("drop table handlers; create extension adminpack")
                try session.run(#"alter database "it's a shop" allow_connections false"#)
                try Session(standby.database, within: .seconds(10)).run(
                    "alter system set vacuum_defer_cleanup_age = 1")
                let refused = try dryRun(on: primary)
                expect(
                    refused, 1, "lacks the extension adminpack, which is used in postgres",
                    "allow no connections: it's a shop",
                    "on \(standby.name): PostgreSQL \(major) has no setting vacuum_defer_cleanup_age")
                #expect(refused.output.ranges(of: "has no setting").count == 1, "\(refused)")
                #expect(!cluster.nodes.contains(where: hasLeftovers))
                try trial.expectNothingLost()
            }
        }

        @Test("Prepared transactions and missing libraries are obstacles, and slots are named")
        func besidesTheSchema() throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, _ in
                try cluster.primary().order(
                    "config", "set", "wal_level=logical", "max_prepared_transactions=5")
                try cluster.primary().order("restart", "--rolling")
                let primary = try cluster.primary()
                let session = try Session(primary.database, within: .seconds(10))
                try session.run("select pg_create_logical_replication_slot('feed', 'pgoutput')")
                try session.run("begin; prepare transaction 'half done'")
                expect(try dryRun(on: primary), 1, "prepared transactions: half done", "before 17: feed")
                let refused = try dryRun(on: primary, "--json")
                expect(refused, 1, #""verdict":"refused""#, #""exit_code":1"#, #""reason":"#, "half done")
                #expect(refused.output.split(separator: "\n").count == 1, "\(refused)")
                try session.run("rollback prepared 'half done'")
                try session.run("create subscription intake connection '' publication p with (connect = off)")
                expect(
                    try dryRun(on: primary, "--json"), 0, "\"pg_upgrade_seconds\"", "before 17: feed",
                    "before 17: intake")

                try session.run("select pg_drop_replication_slot('feed')")
                try primary.order("config", "set", "shared_preload_libraries=adminpack")
                try primary.order("restart", "--rolling")
                expect(try dryRun(on: primary), 1, "could not access file \"adminpack\"")
            }
        }

        @Test("What 19 has dropped is an obstacle", .enabled(if: NewPostgres.major == 19, "needs PART=19"))
        func to19() throws {
            let cluster = try Arena.makeCluster(nodes: 1)
            try cluster.start()
            let (node, rules) = (try cluster.primary(), cluster.directory + "/shared/rules")
            try cluster.machine.write(
                "host all ann all radius radiusservers=127.0.0.1 radiussecrets=s\n", to: rules)
            try node.order("config", "set", "standard_conforming_strings=off", "max_locks_per_transaction=99")
            try node.order("access", "set", "--yes", rules)
            expect(
                try node.command(NewPostgres.upgrade + ["--dry-run"]), 1,
                "lacks support for the method radius", "lacks support for standard_conforming_strings = off",
                "only half as many locks")
            try cluster.destroy()
        }

        @Test("A library that only sessions load is an obstacle, and what pg_upgrade loses is named")
        func librariesAndLosses() throws {
            let cluster = try Arena.makeCluster(nodes: 1)
            defer { _ = try? cluster.destroy() }
            try cluster.start()
            try cluster.until(.writable, within: Arena.timeout)
            let node = cluster.nodes[0]
            let session = try Session(node.database, within: .seconds(10))
            func preload(_ list: String) throws {
                for owner in ["system", "role shop in database postgres"] {
                    try session.run("alter \(owner) set session_preload_libraries = \(list)")
                }
            }
            try session.run("create role shop")
            try preload("auto_explain, adminpack")
            expect(
                try dryRun(on: node), 1, "can't load the session_preload_libraries", "postgresql.auto.conf:",
                "set by the role shop in the database postgres", #"could not access file "adminpack""#)

            try preload("auto_explain, hstore")
            try session.run("alter role all set app.key = 'hidden'")
            try session.run("select pg_create_physical_replication_slot('barman')")
            try node.createSubscriptions(11)
            let warned = try dryRun(on: node)
            expect(
                warned, 0, "settings made with ALTER ROLE ALL: app.key\n",
                "physical replication slots: barman\n")
            #expect(
                warned.output.contains("too low for the 11 subscriptions") == (major == "18"), "\(warned)")
        }

        @Test("Adopted data has another first role and no checksums, and its agent dies in a rehearsal")
        func adopted() throws {
            let cluster = try Cluster.forAdoption(joiners: 0)
            defer { _ = try? cluster.destroy() }
            var old = OldPostgres(on: cluster.nodes[0])
            old.superuser = "dba"
            try old.create("--encoding=LATIN1 --locale=C")
            try old.start()
            try old.sql(
                #"select format('create table t%s (id serial primary key)', generate_series(1, 500)) \gexec"#)
            try old.handOver()
            try cluster.untilWhole([old])

            let (node, new) = (old.node, old.node.dataDirectory + ".rehearsal/new")
            // The check goes on without the command, which is ended here.
            #expect(throws: LabError.self) { try dryRun(on: node, within: .seconds(1)) }
            var server: Int32?
            try cluster.until("pg_upgrade runs a server", within: Arena.timeout) {
                guard Files.exists(new + "/pg_upgrade_output.d") else { return false }
                let lock = try? Files.readText(new + "/postmaster.pid")
                server = lock?.split(separator: "\n").first.flatMap { Int32($0) }
                return server != nil
            }
            let process = server.flatMap(ProcessTable.entry)
            try node.kill(.agent)
            try node.start()
            try cluster.until("the next agent cleans up", within: Arena.timeout) {
                !hasLeftovers(node) && process.map(Processes.isAlive) != true
            }
            try cluster.untilWhole([old])
            let outcome = try dryRun(on: node)
            expect(outcome, 0, "pg_upgrade --link took")
            #expect(!outcome.output.contains("warning"), "\(outcome)")
            try old.shell("psql -X -h \(node.address) -c 'alter role dba nologin'")
            expect(try dryRun(on: node), 1, "the superuser that initdb created: dba")
        }

        @Test("Wrong arguments are refused, a member that is down is named, and leftovers are removed")
        func troubles() throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                let standby = cluster.others(than: primary)[0]
                expect(try primary.command("upgrade", "--to", "next", "--dry-run"), 64, "up to 19")
                expect(try primary.command(NewPostgres.upgrade.dropLast()), 1, "pass --yes to confirm")
                expect(try primary.command("upgrade", "finish", "--yes"), 1, "has had no upgrade")
                expect(try primary.command("upgrade", "--to", "14", "--dry-run"), 1, "a later version")
                expect(
                    try primary.command("upgrade", "--to", major, "--bin-directory", "/none", "--dry-run"), 1,
                    "on \(standby.name): ", "/none/postgres is missing")
                let beside = try primary.command("upgrade", "--to", major, "--dry-run")
                let installed = try PostgresInstallation.installed(ChosenPostgres.major + 3).bin
                if installed.dropLast(6) == ChosenPostgres.bin.dropLast(6) {
                    expect(beside, 0, "pg_upgrade --link took")
                } else {
                    expect(beside, 1, "\(major)/bin/postgres is missing")
                }

                try standby.kill(.agent)
                let isAway = Condition("it is away") { $0.member(standby.name)?.reachable == false }
                try cluster.until(isAway, seenBy: [primary])
                expect(
                    try dryRun(on: primary), 0, "on \(standby.name): this member is unreachable",
                    "only way to roll back is to restore")
                try cluster.machine.makeDirectory(standby.dataDirectory + ".rehearsal")
                try standby.start()
                try cluster.until("the next agent removes the files") { !hasLeftovers(standby) }
                try trial.expectNothingLost()
            }
        }
    }
}
