import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Kept sessions and login triggers", .tags(.sessions), .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct SessionLoginTriggerTests {
        private static let reason = "the proxy can't log in again"
        /// What the login trigger of each database does.
        private static let actions = [
            "audits": "insert into public.logins default values",
            "sets": "perform set_config('app.login', pg_backend_pid()::text, false)",
            "creates": "create temp table own ()", "locks": "perform pg_advisory_lock_shared(1)",
            "listens": "listen news", "prepares": "execute 'prepare one as select 1'",
        ]

        private func prepare(_ database: String, _ action: String, on stage: SessionStage) throws {
            try stage.administer("create database \(database)")
            let primary = try stage.cluster.primary()
            try primary.value(
                "create table logins (id serial)",
                """
                create function greet() returns event_trigger language plpgsql security definer
                as $$ begin if session_user = 'app' then \(action); end if; end $$
                """, "create event trigger greet on login execute function greet()",
                at: primary.database.to(database))
        }

        @Test(
            "A session ends if a login trigger would run in it a second time",
            .enabled(if: ChosenPostgres.major >= 17, "Postgres has login triggers from 17 on"))
        func triggers() throws {
            try SessionStage.run { stage in
                for (name, action) in Self.actions { try prepare(name, action, on: stage) }
                try prepare("disabled", "listen news", on: stage)
                let primary = try stage.cluster.primary()
                try primary.value("alter event trigger greet disable", at: primary.database.to("disabled"))
                let open = { (name: String) in try stage.open(stage.cluster.nodes[0], ["dbname": name]) }
                let ending = try Self.actions.keys.map { (name: $0, session: try open($0)) }
                let moving = try ["postgres", "disabled"].map(open)
                // The session has undone all that its trigger did, and a second login would do it again.
                for (_, session) in ending { try session.run("discard all") }

                try stage.switchOver()
                for (name, session) in ending {
                    let outcome = try session.outcome(of: "select 1")
                    #expect(outcome.contains(Self.reason), "\(name): \(outcome)")
                }
                for session in moving { #expect(try session.outcome(of: "select 1") == "1") }
            }
        }

        @Test(
            "A session ends if a login trigger is enabled after the proxy has read the session",
            .enabled(if: ChosenPostgres.major >= 17, "Postgres has login triggers from 17 on"))
        func lateTrigger() throws {
            try SessionStage.run(settings: ["drain_timeout": "30s"]) { stage in
                try prepare("late", "insert into public.logins default values", on: stage)
                let old = try stage.cluster.primary()
                try old.value("alter event trigger greet disable", at: old.database.to("late"))
                let session = try stage.open(stage.cluster.nodes[0], ["dbname": "late"])
                let owner = try stage.open(stage.cluster.nodes[0], user: "postgres", ["dbname": "late"])
                try owner.run("begin; alter event trigger greet enable")
                try stage.cluster.beginDrain()
                try owner.run("commit")
                try stage.cluster.until(.primary(isNot: old.name), within: Arena.timeout)
                let outcome = try session.outcome(of: "select 1")
                #expect(outcome.contains(Self.reason), "\(outcome)")
            }
        }
    }
}
