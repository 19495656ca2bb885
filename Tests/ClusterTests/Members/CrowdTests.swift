import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Many members, many objects", .serialized, .requiresPostgres, .requiresCluster) struct CrowdTests {
        @Test(
            "Fifty members in six regions join and follow through a failover, beside the user's own slots",
            .tags(.manyMembers))
        func fifty() throws {
            // All servers share this machine. While there is no primary, each starts ten walreceivers a
            // second, and the voters must still get their turn.
            let settings = ["lease_duration": "20s", "tls": "off"]
            var options = Cluster.Options(nodes: 3, spares: 47, placement: .loopback, settings: settings)
            options.regions = (0..<50).map { $0 < 3 ? options.region : "far\($0 % 5)" }
            let cluster = try Cluster(options, programs: Programs(directory: BuiltPrograms.directory))
            // Each base backup ends two WAL segments, and each member gets them: 16 MB would be too much.
            try cluster.useSmallSegments()
            try Arena.trial(on: cluster, once: .counted(2)) { cluster, trial in
                let (old, everybody) = (try cluster.primary(), cluster.nodes + cluster.spares)
                for voter in cluster.nodes { try grantRealTime(to: voter) }
                try old.order("config", "set", "shared_buffers=16MB")
                try Session(old.database, within: Arena.timeout)
                    .run(
                        "select pg_create_physical_replication_slot('u' || n) from generate_series(1, 30) n"
                    )
                for spare in cluster.spares { try spare.start() }
                try cluster.until(
                    .whole(everybody.map(\.name)), seenBy: [old], within: .seconds(1200), every: .seconds(1))

                // The long waits are for the fifty servers. They must not hide a leader that can't keep up.
                let (leader, postmaster) = (try old.process(.agent), try old.process(.postmaster))
                let (before, span) = (try Footprint.familySeconds(postmaster), Duration.seconds(20))
                let share = try Footprint.measure([leader], over: span)[0].cpuShare
                let postgres = (try Footprint.familySeconds(postmaster) - before) / span.seconds
                print("the leader of fifty takes \(share) of a core, and its Postgres \(postgres)")
                #expect(share < 0.1)

                try old.losePower()
                let left = everybody.filter { $0.name != old.name }
                try cluster.until(.primary(isNot: old.name), seenBy: [left[0]], within: Arena.timeout)
                try Session(cluster.primary().database, within: Arena.timeout)
                    .run("create table after_failover ()", within: Arena.timeout)
                for node in left {
                    try cluster.until("\(node.name) follows the new primary", within: .seconds(180)) {
                        (try? Session(node.database, within: .seconds(5)).run("table after_failover")) != nil
                    }
                }
                try trial.expectNothingLost()
            }
        }

        /// The shipped unit lets the control thread take this priority (`LimitRTPRIO`), and the lab can't.
        private func grantRealTime(to node: ClusterNode) throws {
            let (priority, agent) = (Thread.realtimePriority, try node.process(.agent).pid)
            try Tool.run(["chrt", "--rr", "--reset-on-fork", "--pid", "\(priority)", "\(agent)"])
        }

        /// It takes 20 GB of disk.
        @Test(
            "With 1000 databases and 100 000 tables metrics, doctor, a clone and a switchover work",
            .tags(.manyObjects))
        func objects() throws {
            let cluster = try Arena.makeCluster(nodes: 1, spares: 1, lease: .seconds(10))
            try Arena.trial(on: cluster, once: .primary(is: cluster.nodes[0].name)) { cluster, trial in
                trial.end()
                let (primary, spare) = (cluster.nodes[0], cluster.spares[0])
                try fill(primary)
                try cluster.until(
                    "each database has its size in /metrics", within: .seconds(600)
                ) {
                    // Each answer has megabytes.
                    pause(.seconds(2))
                    return try metrics(of: primary, #"grep -c '^pg_database_size_bytes{datname="many_'"#)
                        == 1000
                }
                try printIdleCost(of: primary)
                let found = try primary.command("doctor").output
                #expect(found.contains("unlogged tables of database many_999: public.carts"), "\(found)")

                try spare.start()
                try cluster.until(.replica(spare.name), within: .seconds(1200), every: .seconds(1))
                #expect(!spare.log().contains("event=failed"), "\(spare.logTail())")
                let told = try primary.order("switchover", "--to", spare.name, within: .seconds(300))
                #expect(told.error.contains("many_999: public.carts"), "\(told.error)")
                let tables = "select count(*) from pg_class where relname like 'many\\_%'"
                #expect(try Session(spare.database, within: Arena.timeout).value(tables) == "100000")
            }
        }

        /// What a filter counts in them: they are too long for the laboratory's own client.
        private func metrics(of node: ClusterNode, _ filter: String) throws -> Int {
            let script = "curl -s http://\(node.eyeAddress):5500/metrics | \(filter) || true"
            return try #require(Int(try Tool.run(["sh", "-c", script]).filter(\.isNumber)))
        }

        private func fill(_ primary: ClusterNode) throws {
            let long = Duration.seconds(600)
            let session = try Session(primary.database, within: Arena.timeout)
            for number in 0..<1000 { try session.run("create database many_\(number)", within: long) }
            try session.run(
                """
                do $$ begin for n in 1..100000 loop
                    execute format('create table many_%s (id int)', n);
                    if n % 1000 = 0 then commit; end if;
                end loop; end $$
                """, within: long)
            try Session(primary.database.to("many_999"), within: Arena.timeout)
                .run("create unlogged table carts as select 1 id")
            try session.run("checkpoint", within: long)
        }

        /// Of the agent, and of its Postgres, where backends come and go.
        private func printIdleCost(of node: ClusterNode) throws {
            let (postmaster, span) = (try node.process(.postmaster), Duration.seconds(30))
            let before = try Footprint.familySeconds(postmaster)
            let agent = try Footprint.measure([node.process(.agent)], over: span)[0]
            let postgres = (try Footprint.familySeconds(postmaster) - before) / span.seconds
            let percent = { (share: Double) in (share * 100).rounded(toPlaces: 1) }
            print(
                "agent: \(percent(agent.cpuShare)) % of a core, \(agent.proportionalBytes >> 20) MB; "
                    + "its Postgres: \(percent(postgres)) %; "
                    + "/metrics: \(try metrics(of: node, "wc -c") >> 10) kB")
        }
    }
}
