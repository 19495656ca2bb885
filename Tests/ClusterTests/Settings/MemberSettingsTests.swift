import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Commands tell what members really have", .tags(.slow), .serialized, .requiresPostgres,
        .requiresCluster)
    struct MemberSettingsTests {
        @Test("ALTER SYSTEM on a member is named by config set, config show and doctor")
        func overruled() throws {
            try Arena.trial { cluster, _ in
                let primary = try cluster.primary()
                let odd = cluster.others(than: primary)[0]
                let session = try Session(odd.database, within: Arena.timeout)
                try session.run("alter system set archive_command = '/bin/true'")
                try session.run("alter system set archive_timeout = '1h'")
                let set = try primary.order("config", "set", "archive_command=cp %p /backup").output
                #expect(
                    set.contains("but not in force on \(odd.name)") && !set.contains("set on all"), "\(set)")
                let shown = try primary.order("config", "show").output
                #expect(shown.contains("\(odd.name) has '/bin/true', set by ALTER SYSTEM"), "\(shown)")
                let found = try primary.command("doctor").output
                #expect(
                    found.contains("\(odd.name), settings: archive_command differs from the cluster"),
                    "\(found)")
                #expect(found.contains("archive_timeout is not the same on all members"), "\(found)")

                try session.run("alter system reset all")
                try cluster.until("all members have the cluster's", within: Arena.timeout) {
                    try primary.order("config", "show").output.contains(#/cp %p \/backup +cluster\n/#)
                }
                #expect(try !primary.command("doctor").output.contains("archive_"))
                try primary.order("config", "reset", "archive_command")
            }
        }

        @Test("A rolling restart stops at the first member that does not start with the new value")
        func refused() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let (first, second) = (cluster.others(than: primary)[0], cluster.others(than: primary)[1])
                let untouched = try [primary, second].map { try $0.process(.postmaster) }
                let (name, library) = ("shared_preload_libraries", try cluster.ownLibrary("removed"))
                try primary.order("config", "set", "\(name)=\(library)", "work_mem=5MB")
                try Files.removeDurably(library)
                try cluster.until("it waits for a restart") {
                    try primary.view().members.allSatisfy(\.pendingRestart)
                }
                let rolled = try primary.command(["restart", "--rolling"], within: .seconds(180))
                #expect(
                    rolled.status == 1 && rolled.error.contains("stopped at \(first.name)"), "\(rolled.error)"
                )
                #expect(rolled.error.contains(name) && rolled.error.contains("could not access file"))
                #expect(untouched.allSatisfy(Processes.isAlive))
                try cluster.until("the other setting is in force again", within: Arena.timeout) {
                    try Session(first.database, within: Arena.timeout).value("show work_mem") == "5MB"
                }
                let line = try #require(try first.view().member(first.name))
                #expect(!line.pendingRestart && line.reason?.contains("config reset \(name)`") == true)
                #expect(try primary.order("events").output.contains("settings-refused"))

                try primary.order("config", "reset", name, "work_mem")
                try cluster.until("nothing is wrong any more", within: Arena.timeout) {
                    try primary.view().members.allSatisfy { $0.reason == nil && !$0.pendingRestart }
                }
                try trial.expectNothingLost()
            }
        }

        @Test("A value stays a value")
        func values() throws {
            try Arena.trial { cluster, _ in
                let primary = try cluster.primary()
                let broken = try primary.command("config", "set", "app.note=a\nwork_mem=77MB")
                #expect(broken.status == 64 && broken.error.contains("line break"), "\(broken.error)")
                #expect(try !primary.order("config", "show", "--json").output.contains("work_mem"))
                // The accent makes one character with the quote before it.
                let value = "it'\u{301}s \\n = '#'"
                try primary.order("config", "set", "app.note=\(value)")
                try cluster.until("Postgres has it as it was given") {
                    try Session(primary.database, within: Arena.timeout)
                        .value("select current_setting('app.note', true)") == value
                }
                try primary.order("config", "reset", "app.note")
            }
        }

        @Test("doctor and switchover name what a failover would take away, and who can't log in")
        func surprises() throws {
            try Arena.trial { cluster, _ in
                let primary = try cluster.primary()
                let other = cluster.others(than: primary)[0]
                let session = try Session(primary.database, within: Arena.timeout)
                try session.run("create database shop", within: Arena.timeout)
                try session.run("create role elder login password 'md5\(String(repeating: "0", count: 32))'")
                try session.run("alter role elder set synchronous_commit = remote_write")
                try session.run("alter role elder set session_preload_libraries = 'absent'")
                try session.run("alter database shop connection limit 0")
                let shop = try Session(primary.database.to("shop"), within: Arena.timeout)
                try shop.run("create unlogged table carts as select 1 id")
                try shop.run("create unlogged table vacant (id int)")
                // Only collations of ICU have a version on every machine, and not each build has ICU.
                let hasICU = try shop.value("select 1 from pg_collation where collname = 'en-x-icu'") == "1"
                if hasICU {
                    try shop.run("create collation old (provider = icu, locale = 'en', version = '1')")
                    try shop.run("create table names (name text collate old)")
                }
                try shop.run("insert into pg_extension values (99999, 'gone', 10, 2200, false, '1')")

                let found = try other.command("doctor")
                #expect(found.status == 1 && !found.output.contains("vacant"))
                #expect(found.output.contains("version 1 of collation old") == hasICU)
                for words in [
                    "empties the unlogged tables of database shop: public.carts", "role elder can't log in",
                    "commits of role elder may be lost", "uses the extension gone",
                    "session_preload_libraries lists the library absent",
                    "only superusers can log in to database shop",
                ] {
                    #expect(found.output.contains(words), "\(found.output)")
                }
                #expect(try other.order("switchover", "--dry-run").output.contains("shop: public.carts"))
                #expect(try other.order("switchover", "--yes").error.contains("shop: public.carts"))
                let next = try Session(cluster.primary().database, within: Arena.timeout)
                try next.run("drop database shop with (force)", within: Arena.timeout)
                try next.run("drop role elder")
            }
        }

        @Test("Slots and walsenders are a minimum that the operator can raise")
        func sizes() throws {
            try Arena.trial(on: Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                try primary.order("config", "set", "max_replication_slots=300", "max_wal_senders=5")
                try cluster.until("it waits for a restart") {
                    try primary.view().members.allSatisfy(\.pendingRestart)
                }
                try primary.order("restart", "--rolling", within: .seconds(180))
                for node in cluster.nodes {
                    let session = try Session(node.database, within: Arena.timeout)
                    #expect(try session.value("show max_replication_slots") == "300")
                    #expect(try session.value("show max_wal_senders") == "100")
                    #expect(try node.view().member(node.name)?.pendingRestart == false)
                }
                try trial.expectNothingLost()
            }
        }

        @Test("A join is refused with the reason while the users' slots leave no room")
        func noRoom() throws {
            let cluster = try Arena.makeCluster(nodes: 1, spares: 1)
            try Arena.trial(on: cluster, once: .primary(is: cluster.nodes[0].name)) { cluster, _ in
                let (primary, spare) = (cluster.nodes[0], cluster.spares[0])
                let session = try Session(primary.database, within: Arena.timeout)
                try session.run(
                    "select pg_create_physical_replication_slot('own_' || n) from generate_series(1, 199) n")
                // The agent counts them at a start, at a reload, and every half a minute.
                try primary.order("restart")
                try spare.start()
                try cluster.until("it is told why", within: Arena.timeout) {
                    try spare.command("status").output.contains("raise max_replication_slots")
                }
                let again = try Session(primary.database, within: Arena.timeout)
                try again.run("select pg_drop_replication_slot('own_1'), pg_reload_conf()")
                try cluster.until(.replica(spare.name), within: Arena.timeout)
            }
        }
    }
}
