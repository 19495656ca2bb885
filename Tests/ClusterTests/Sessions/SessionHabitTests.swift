import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Kept sessions under the habits of applications", .tags(.sessions), .serialized, .requiresRoot,
        .requiresPostgres, .requiresCluster, .requiresTools("python3"))
    struct SessionHabitTests {
        @Test("A prepared statement means after a move what it meant before, and unread results arrive")
        func statements() throws {
            try SessionStage.run { stage in
                let replace = {
                    let home = stage.cluster.nodes[0]
                    try stage.cluster.until("the sessions are back") { home.log().contains("sessions-moved") }
                    try stage.replaceProxy(of: home)
                }
                try stage.play("habits.py", [stage.switchOver, replace, stage.switchOver])
            }
        }

        @Test("Reading and restoring a session wait for no lock and hold none")
        func locks() throws {
            try SessionStage.run(settings: ["drain_timeout": "1s"]) { stage in
                let (home, owner) = (stage.cluster.nodes[0], try stage.open(stage.cluster.nodes[1]))
                try owner.run(
                    "create table a (); create table b (); create table guarded (tenant text); "
                        + "create policy own on guarded using (tenant = current_setting('app.tenant'))")
                let idle = try stage.crowd(60, after: "prepare p as select count(*) from a, b, guarded")
                let altering = try stage.open(home)
                try altering.run("begin; alter table guarded add other int")
                let plan = try home.order("switchover", "--dry-run").output
                #expect(!plan.contains("sessions that end"), "\(plan)")
                try stage.switchOver()
                try owner.run("begin; alter table b add x int")
                try stage.cluster.until("the idle sessions are back", within: Arena.timeout) {
                    try stage.administer("select count(*) from pg_stat_activity where usename = 'app'")
                        == "61"
                }
                #expect(
                    try stage.administer("select count(*) from pg_locks where relation = 'a'::regclass")
                        == "0")
                try owner.run("alter table a add x int; commit")
                for session in idle { #expect(try session.outcome(of: "execute p") == "0") }
            }
        }

        @Test("Connection limits go to the sessions that had them, and hold up no other role")
        func limits() throws {
            try SessionStage.run { stage in
                let nodes = stage.cluster.nodes
                try stage.administer(
                    "create role lowered login password 'secret'",
                    "create role filled login password 'secret' connection limit 45")
                let listeners = try (0..<2).map { _ in try stage.open(nodes[0], user: "lowered") }
                for listener in listeners { try listener.run("listen news") }
                try stage.administer("alter role lowered connection limit 1")
                let idle =
                    try stage.crowd(45, user: "filled", after: "select") + stage.crowd(12, after: "select")
                let isOver = SharedValue(false)
                let newcomers = try nodes.indices.map { place in
                    try Beside {
                        var admitted: [Session] = []
                        let way = place == 0 ? SessionStage.plain : [:]
                        while !isOver.value {
                            admitted +=
                                (try? stage.open(nodes[place], user: "filled", way)).map { [$0] } ?? []
                            pause(.milliseconds(20))
                        }
                        return admitted.count
                    }
                }
                defer { isOver.value = true }
                try stage.switchOver()
                for session in idle { #expect(try session.outcome(of: "select 1") == "1") }
                isOver.value = true
                #expect(try newcomers.map { try $0.value() } == [0, 0, 0])
                #expect(try listeners.count { try $0.outcome(of: "select 1") == "1" } == 1)
            }
        }

        @Test("Idle sessions leave before the hold, and an open transaction can still wait for one")
        func parking() throws {
            try SessionStage.run(settings: ["drain_timeout": "30s"]) { stage in
                let idle = try stage.crowd(60, after: "set app.tenant = 'kept'")
                let writing = try stage.open(stage.cluster.nodes[0])
                try writing.run("begin; insert into notes (text) values ('waited')")
                try stage.cluster.beginDrain()
                let others =
                    "select count(*) from pg_stat_activity where usename = 'app' and pid <> pg_backend_pid()"
                #expect(try writing.outcome(of: others) == "0")
                for session in idle.prefix(2) {
                    #expect(try session.outcome(of: "show app.tenant") == "kept")
                }
                try writing.run("commit")
                try stage.cluster.until(stage.cluster.bearsALoss, within: Arena.timeout)
                for session in idle { #expect(try session.outcome(of: "show app.tenant") == "kept") }
                #expect(try writing.outcome(of: "select count(*) from notes") == "1")
            }
        }

        @Test("Sessions and listeners live through the restart of a single node", .tags(.plain))
        func restart() throws {
            let cluster = try Arena.makeCluster(
                nodes: 1, lease: Arena.longLease, settings: ["proxy_sessions": "keep"])
            defer { _ = try? cluster.destroy() }
            try cluster.start()
            try cluster.untilCheckPasses()
            let node = cluster.nodes[0]
            let open = { try Session(node.entrance, within: Arena.timeout) }
            let (session, listener) = (try open(), try open())
            try session.run("set app.tenant = 'kept'; prepare p as select current_setting('app.tenant')")
            try listener.run("listen news")
            for round in 1...2 {
                let started = try session.outcome(of: "select pg_postmaster_start_time()")
                try node.order("restart")
                #expect(try session.outcome(of: "select pg_postmaster_start_time()") != started)
                #expect(try session.outcome(of: "execute p") == "kept")
                try session.run("notify news, '\(round)'")
                #expect(try listener.outcome(of: "select 1") == "1" && listener.notifications().count == 1)
            }
        }

        @Test("A held session ends if its primary crashes and loses its commit")
        func lostCommit() throws {
            let cluster = try Arena.makeCluster(
                nodes: 1, lease: Arena.longLease,
                settings: ["proxy_sessions": "keep", "drain_timeout": "60s"])
            defer { _ = try? cluster.destroy() }
            try cluster.start()
            try cluster.untilCheckPasses()
            let node = cluster.nodes[0]
            try node.order("config", "set", "wal_writer_delay=10s", "bgwriter_delay=10s", "autovacuum=off")
            let open = { try Session(node.entrance, within: Arena.timeout) }
            let (writing, blocker) = (try open(), try open())
            try writing.run("create table notes (); set synchronous_commit = off")
            try blocker.run("begin")
            let restart = try Beside { try node.command("restart", within: Arena.timeout) }
            try cluster.until(Condition("the drain has begun") { !$0.writable }, within: Arena.timeout)
            let writer = "select pid from pg_stat_activity where backend_type = 'walwriter'"
            let pid = Int32(try blocker.outcome(of: writer)).flatMap { ProcessTable.entry($0) }
            Processes.signal(SIGSTOP, try #require(pid))
            let process = try writing.outcome(
                of: "insert into notes default values returning pg_backend_pid()")
            try cluster.until("the proxy has read the session") {
                try node.value(
                    "select query !~ 'pg_backend_pid' and now() - state_change > '0.3 s' "
                        + "from pg_stat_activity where pid = \(process)") == "t"
            }
            try node.signal(SIGKILL, .postmaster)
            _ = try restart.value()
            let outcome = try writing.outcome(of: "select count(*) from notes")
            #expect(outcome.contains("may be missing some of"), "\(outcome)")
        }
    }
}
