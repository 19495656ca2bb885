import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("What people do inside Postgres", .serialized, .requiresRoot, .requiresPostgres, .requiresHerd)
    struct MischiefTests {
        private static let possible = Mischief.all.filter { $0.since <= ChosenPostgres.major }

        @Test("Each by itself: clients notice nothing; failover, rewind and clone work", arguments: possible)
        func alone(_ mischief: Mischief) throws { try bear([mischief]) }

        @Test("All settings and triggers at once")
        func together() throws {
            // After a login trigger or odd defaults nobody can get into that database to do more.
            let kinds = Self.possible.filter { !$0.description.contains("database") }
            let trigger = kinds.first { $0.description.contains("trigger") }
            try bear([try #require(trigger)] + kinds.filter { !$0.description.contains("trigger") })
        }

        @Test("Without postgres and template1 the agents use a database of their own, and block nobody")
        func noUsualDatabase() throws {
            try Arena.trial(on: Arena.makeHerd(database: "app"), once: .counted(2)) { herd, trial in
                let primary = try herd.primary()
                try herd.until("each agent has seen the database app", within: Arena.patience) {
                    herd.nodes.allSatisfy {
                        (try? SourceTree.read($0.runtimeDirectory + "/databases"))?.contains("app") == true
                    }
                }
                let undisturbed = try Undisturbed(trial)
                let session = try Session(primary.database, within: Arena.patience)
                try session.run("alter database template1 allow_connections false")
                try session.run("drop database postgres with (force)", within: Arena.patience)
                let places =
                    "select string_agg(distinct datname, ',') from pg_stat_activity "
                    + "where usename = 'matriarch_admin'"
                try herd.until("the agent has left the applications' database", within: Arena.patience) {
                    try session.value(places) == "matriarch_agent"
                }
                try undisturbed.expect()
                #expect(try primary.order("database", "list").output.contains("app"))
                try trial.loseWithWALOfItsOwn(primary)
                try trial.expectNothingLost()
            }
        }

        @Test("A subscription with default settings loses no row in a failover")
        func subscription() throws {
            let herd = try Arena.makeHerd(spares: 1, settings: ["synchronous_mode": "quorum_strict"])
            try Arena.trial(on: herd, once: .counted(2)) { herd, _ in
                let (primary, source) = (try herd.primary(), try startPublisher(herd))
                let session = try Session(primary.database, within: Arena.patience)
                try session.run("create table orders (id int)")
                let place =
                    "host=\(herd.spares[0].address) port=5433 user=postgres "
                    + "password=\(primary.database.password)"
                try session.run("create subscription orders connection '\(place)' publication orders")
                try herd.until("the first rows are there", within: Arena.patience) {
                    try session.value("select count(*) from pg_subscription_rel where srsubstate = 'r'")
                        == "1"
                }
                // Its first second is not covered: the agent looks once a second.
                let created = Moment.current
                try herd.until("the agent has changed it, or had its time", within: Arena.patience) {
                    try session.value("select subsynccommit from pg_subscription") == "on"
                        || .current > created + .seconds(30)
                }
                for standby in herd.others(than: primary) { try standby.cut(.replication) }
                try source.run("insert into orders select generate_series(3, 102)")
                let end = try source.value("select pg_current_wal_lsn()") ?? ""
                let confirmed = "select confirmed_flush_lsn >= '\(end)' from pg_replication_slots"
                let waiting = """
                    select count(*) from pg_stat_activity
                    where backend_type like 'logical%' and wait_event = 'SyncRep'
                    """
                try herd.until("the rows wait for the standbys, or are confirmed", within: Arena.patience) {
                    try session.value(waiting) == "1" || source.value(confirmed) == "t"
                }
                try primary.losePower()
                for standby in herd.others(than: primary) { try standby.heal() }
                try herd.until(.primary(isNot: primary.name), within: Arena.patience)
                let next = try Session(herd.primary().database, within: Arena.patience)
                try herd.until("all rows are there", within: Arena.patience) {
                    try next.value("select count(*) from orders") == "102"
                }
            }
        }

        /// A cluster of its own on the spare machine, with two rows.
        private func startPublisher(_ herd: Herd) throws -> Session {
            let node = herd.spares[0]
            try node.configure([
                "peers": nil, "bootstrap_expect": "1", "cluster_name": "shop", "synchronous_mode": "off",
            ])
            try node.start()
            try herd.until(.primary(is: node.name), seenBy: [node], within: Arena.patience)
            try Session(node.database, within: Arena.patience).run("alter system set wal_level = logical")
            try node.order("restart")
            let session = try Session(node.database, within: Arena.patience)
            try session.run("create table orders as select generate_series(1, 2) id")
            try session.run("create publication orders for table orders")
            return session
        }

        private func bear(_ mischiefs: [Mischief]) throws {
            try Arena.trial(on: Arena.makeHerd(database: "app"), once: .counted(2)) { herd, trial in
                let first = try herd.primary()
                let undisturbed = try Undisturbed(trial)
                for mischief in mischiefs { try mischief.commit(in: herd, primary: first) }
                try undisturbed.expect()
                try trial.loseWithWALOfItsOwn(first)

                let primary = try herd.primary()
                let cloned = herd.others(than: primary)[0]
                let before = try Marked(cloned)
                try primary.order("reinit", cloned.name)
                #expect(!before.isSameCopy)
                try herd.until(herd.bearsALoss, within: Arena.patience)
                #expect(try herd.primary().name == primary.name)
                #expect(
                    try Session(primary.database, within: Arena.patience).value("show synchronous_commit")
                        == "on")
                try trial.expectNothingLost()
                for remedy in mischiefs.compactMap(\.remedy) {
                    try Session(primary.database, within: Arena.patience).run(remedy)
                }
                try herd.untilCheckPasses()
            }
        }
    }
}
