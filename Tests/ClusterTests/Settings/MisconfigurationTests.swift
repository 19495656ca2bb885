import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("What people do inside Postgres", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct MisconfigurationTests {
        private static let possible = Misconfiguration.all.filter { $0.since <= ChosenPostgres.major }

        @Test(
            "Each by itself: clients notice nothing; failover, rewind and clone work",
            .tags(.eachMisconfiguration), arguments: possible)
        func alone(_ misconfiguration: Misconfiguration) throws { try bear([misconfiguration]) }

        @Test("All settings and triggers at once", .tags(.slow, .story))
        func together() throws {
            // After a login trigger or odd defaults nobody can get into that database to do more.
            let kinds = Self.possible.filter { !$0.description.contains("database") }
            let trigger = kinds.first { $0.description.contains("trigger") }
            try bear([try #require(trigger)] + kinds.filter { !$0.description.contains("trigger") })
        }

        @Test(
            "Without postgres and template1 the agents use a database of their own, and block nobody",
            .tags(.slow))
        func noUsualDatabase() throws {
            try Arena.trial(on: Arena.makeCluster(database: "app"), once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                try cluster.until("each agent has seen the database app", within: Arena.timeout) {
                    cluster.nodes.allSatisfy {
                        (try? SourceTree.read($0.runtimeDirectory + "/databases"))?.contains("app") == true
                    }
                }
                let undisturbed = try Undisturbed(trial)
                let session = try Session(primary.database, within: Arena.timeout)
                try session.run("alter database template1 allow_connections false")
                try session.run("drop database postgres with (force)", within: Arena.timeout)
                let places =
                    "select string_agg(distinct datname, ',') from pg_stat_activity "
                    + "where usename = 'matriarch_admin'"
                try cluster.until("the agent has left the applications' database", within: Arena.timeout) {
                    try session.value(places) == "matriarch_agent"
                }
                try undisturbed.expect()
                #expect(try primary.order("database", "list").output.contains("app"))
                try trial.loseWithWALOfItsOwn(primary)
                try trial.expectNothingLost()
            }
        }

        @Test("A subscription with default settings loses no row in a failover", .tags(.slow))
        func subscription() throws {
            let cluster = try Arena.makeCluster(spares: 1, settings: ["synchronous_mode": "quorum_strict"])
            try Arena.trial(on: cluster, once: .counted(2)) { cluster, _ in
                let (primary, source) = (try cluster.primary(), try startPublisher(cluster))
                let session = try Session(primary.database, within: Arena.timeout)
                try session.run("create table orders (id int)")
                let place =
                    "host=\(cluster.spares[0].address) port=5433 user=postgres "
                    + "password=\(primary.database.password)"
                try session.run("create subscription orders connection '\(place)' publication orders")
                try cluster.until("the first rows are there", within: Arena.timeout) {
                    try session.value("select count(*) from pg_subscription_rel where srsubstate = 'r'")
                        == "1"
                }
                // Its first second is not covered: the agent looks once a second.
                let created = Moment.current
                try cluster.until("the agent has changed it, or had its time", within: Arena.timeout) {
                    try session.value("select subsynccommit from pg_subscription") == "on"
                        || .current > created + .seconds(30)
                }
                for standby in cluster.others(than: primary) { try standby.cut(.replication) }
                try source.run("insert into orders select generate_series(3, 102)")
                let end = try source.value("select pg_current_wal_lsn()") ?? ""
                let confirmed = "select confirmed_flush_lsn >= '\(end)' from pg_replication_slots"
                let waiting = """
                    select count(*) from pg_stat_activity
                    where backend_type like 'logical%' and wait_event = 'SyncRep'
                    """
                try cluster.until("the rows wait for the standbys, or are confirmed", within: Arena.timeout) {
                    try session.value(waiting) == "1" || source.value(confirmed) == "t"
                }
                try primary.losePower()
                for standby in cluster.others(than: primary) { try standby.heal() }
                try cluster.until(.primary(isNot: primary.name), within: Arena.timeout)
                let next = try Session(cluster.primary().database, within: Arena.timeout)
                try cluster.until("all rows are there", within: Arena.timeout) {
                    try next.value("select count(*) from orders") == "102"
                }
            }
        }

        /// A cluster of its own on the spare machine, with two rows.
        private func startPublisher(_ cluster: Cluster) throws -> Session {
            let node = cluster.spares[0]
            try node.configure([
                "peers": nil, "bootstrap_expect": "1", "cluster_name": "shop", "synchronous_mode": "off",
            ])
            try node.start()
            try cluster.until(.primary(is: node.name), seenBy: [node], within: Arena.timeout)
            try Session(node.database, within: Arena.timeout).run("alter system set wal_level = logical")
            try node.order("restart")
            let session = try Session(node.database, within: Arena.timeout)
            try session.run("create table orders as select generate_series(1, 2) id")
            try session.run("create publication orders for table orders")
            return session
        }

        private func bear(_ misconfigurations: [Misconfiguration]) throws {
            try Arena.trial(on: Arena.makeCluster(database: "app"), once: .counted(2)) { cluster, trial in
                let first = try cluster.primary()
                let undisturbed = try Undisturbed(trial)
                for misconfiguration in misconfigurations {
                    try misconfiguration.commit(in: cluster, primary: first)
                }
                try undisturbed.expect()
                try trial.loseWithWALOfItsOwn(first)

                let primary = try cluster.primary()
                let cloned = cluster.others(than: primary)[0]
                let before = try Marked(cloned)
                try primary.order("reinit", cloned.name)
                #expect(!before.isSameCopy)
                try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                #expect(try cluster.primary().name == primary.name)
                #expect(
                    try Session(primary.database, within: Arena.timeout).value("show synchronous_commit")
                        == "on")
                try trial.expectNothingLost()
                for remedy in misconfigurations.compactMap(\.remedy) {
                    try Session(primary.database, within: Arena.timeout).run(remedy)
                }
                try cluster.untilCheckPasses()
            }
        }
    }
}
