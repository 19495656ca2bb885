import Lab
import TestSupport
import Testing

/// One session with some state, and what must become of it.
private struct Case {
    var setup: [String]
    /// Its answer is the same before and after a move.
    var check = "select 1"
    /// Words of the error with which the session must end.
    var ending: String?
    var user = "app"
    var parameters: [String: String] = [:]
    /// The superuser runs this between the setup and the switchover.
    var meanwhile: String?

    private static let tenant = "select current_setting('app.tenant')"

    static let moving = [
        Case(setup: []),
        Case(
            setup: [
                "set statement_timeout = 1234", "set search_path = 'a b', public",
                "set time zone 'Asia/Tokyo'",
            ],
            check: "select concat(current_setting('statement_timeout'), current_setting('search_path'), "
                + "timestamptz '2020-01-01 00:00Z')"),
        Case(
            setup: ["set work_mem = '9MB'"],
            check: "select setting || reset_val from pg_settings where name = 'work_mem'",
            parameters: ["options": "-c work_mem=7MB"]),
        Case(
            setup: ["set default_transaction_isolation = serializable"], check: "show transaction_isolation"),
        Case(setup: ["set role reader"], check: "select current_user || session_user"),
        Case(
            setup: [
                "set dynamic_library_path = '$libdir:/x'", "set session authorization app", "set role reader",
            ],
            check: "select current_user || session_user", user: "postgres"),
        Case(
            setup: ["set dynamic_library_path = '$libdir:/x'", "set role reader"],
            check: "reset role; show dynamic_library_path", user: "postgres", meanwhile: "select"),
        Case(setup: [#"SET SESSION "App"."Tenant" TO 'it''s ü'"#], check: tenant),
        Case(setup: ["select set_config('app.tenant', '', false)"], check: tenant),
        Case(
            setup: ["set client_encoding = latin1", "select set_config('app.tenant', chr(252), false)"],
            check: "select ascii(current_setting('app.' || 'tenant'))"),
        // Only the policy has this name.
        Case(
            setup: ["select set_config('guard.' || 'own$er', 'b', false)"],
            check: "select owner from guarded"),
        Case(setup: ["prepare sum (int, bigint) as select $1 + $2"], check: "execute sum (1, 2)"),
        Case(
            setup: ["insert into notes (text) values ('once'); prepare two as select 2"], check: "execute two"
        ),
        Case(setup: [#"listen "a ""b""""#], check: "select pg_listening_channels()"),
        Case(setup: ["create temp table gone ()", "drop table gone"]),
        Case(setup: ["select pg_advisory_xact_lock(1)"]),
        Case(setup: [
            """
            create or replace function visit() returns void language plpgsql as $$
            declare code text; name text;
            begin foreach name in array '{notes,guarded}'::text[] loop
                if name = 'notes' then code := format('select count(*) from %I', name);
                else code := format('select from public.%I limit 1', name); end if;
                execute code;
            end loop; end $$
            """, "select visit()",
        ]),
    ]

    static let ending = [
        Case(setup: ["create temp table own ()"], ending: "temporary objects"),
        Case(setup: ["declare held cursor with hold for select"], ending: "cursor WITH HOLD"),
        Case(setup: ["select pg_advisory_lock_shared(2)"], ending: "advisory lock"),
        Case(setup: ["set matriarch.keep_session = off"], ending: "keep_session"),
        Case(setup: [], ending: "keep_session", user: "shy"),
        Case(
            setup: ["prepare two as select 1; deallocate two; prepare two as select 2"], check: "execute two",
            ending: "prepared statement"),
        Case(
            setup: [], ending: "password was changed", user: "fickle",
            meanwhile: "alter role fickle password 'secret'"),
        Case(setup: [], ending: "refuses its login", user: "barred", meanwhile: "alter role barred nologin"),
        Case(
            setup: [], ending: "same parameter settings", user: "tuned",
            meanwhile: "alter role tuned set work_mem = '5MB'"),
        Case(
            setup: ["select current_setting('app.tenant', true)"], ending: "same parameter settings",
            user: "tenant",
            meanwhile: "alter role tenant set app.tenant = 'other'"),
        Case(setup: [], ending: "is computed", parameters: ["dbname": "computing"]),
    ]
}

extension RealPostgres {
    @Suite("The state of kept sessions", .tags(.sessions), .requiresRoot, .requiresPostgres, .requiresCluster)
    struct SessionStateTests {
        @Test("A session moves whole, or ends with the reason", .tags(.plain))
        func wholeOrEnded() throws {
            try SessionStage.run { stage in
                try prepare(stage)
                let cases = Case.moving + Case.ending
                let nodes = stage.cluster.nodes
                // Each case with and without TLS.
                let opened = try (cases + cases).enumerated().map { index, one in
                    let way = index < cases.count ? [:] : SessionStage.plain
                    let session = try stage.open(
                        nodes[index % 3], user: one.user, way.merging(one.parameters) { $1 })
                    for statement in one.setup { try session.run(statement) }
                    let expected = one.meanwhile == nil ? try session.outcome(of: one.check) : "$libdir:/x"
                    return (one: one, session: session, expected: expected)
                }
                for statement in cases.compactMap(\.meanwhile) { try stage.administer(statement) }
                let plan = try nodes[0].order("switchover", "--dry-run").output
                #expect(
                    plan.contains(
                        "2 sessions, each because it has temporary objects; "
                            + "2 sessions, each because it has a cursor WITH HOLD"), "\(plan)")

                try stage.switchOver()
                for (one, session, expected) in opened {
                    let outcome = try session.outcome(of: one.check)
                    #expect(one.ending.map(outcome.contains) ?? (outcome == expected), "\(one): \(outcome)")
                }
                #expect(try stage.administer("select count(*) from notes") == "2", "a statement ran twice")
                try expectReports(stage)
            }
        }

        private func prepare(_ stage: SessionStage) throws {
            for role in ["shy", "fickle", "barred", "tuned", "tenant"] {
                try stage.administer("create role \(role) login password 'secret'")
            }
            try stage.administer(
                "alter role shy set matriarch.keep_session = off",
                "create table guarded as select unnest('{a,b}'::text[]) as owner",
                "grant all on guarded to app",
                "alter table guarded enable row level security",
                "create policy own on guarded using (owner = current_setting('guard.own$er', true))",
                "create database computing")
            let primary = try stage.cluster.primary()
            try primary.value(
                "create table guarded (owner text)",
                "create policy own on guarded using (owner = current_setting('guard.' || owner))",
                at: primary.database.to("computing"))
        }

        private func expectReports(_ stage: SessionStage) throws {
            let locked = #"reason="advisory_lock""#
            try stage.cluster.until("the metrics count the sessions", within: Arena.timeout) {
                try stage.metric("matriarch_proxy_moved_total") >= 2 * Case.moving.count
                    && stage.metric("matriarch_proxy_unmoved_total", label: locked) == 2
            }
            var events = ""
            try stage.cluster.until("an event counts the sessions", within: Arena.timeout) {
                events = try stage.cluster.nodes[0].order("events").output
                return events.contains("advisory lock")
            }
            #expect(
                events.contains(#/\d+ moved to the new primary, and \d+ ended \(.*advisory lock/#),
                "\(events)")
        }
    }
}
