import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Two histories under one timeline number", .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct TwinTimelineTests {
        private func run(_ sql: String, at server: PlainPostgres) throws {
            try Session(server.endpoint, within: .seconds(30)).run(sql, within: Arena.timeout)
        }

        /// The members have the source's password for `postgres`.
        private func values(_ sql: String, in cluster: Cluster) -> [String?] {
            cluster.nodes.map { node in
                var endpoint = node.database
                endpoint.password = PlainPostgres.password
                return try? node.value(sql, at: endpoint)
            }
        }

        /// Two standbys of plain PostgreSQL are promoted at one LSN, so their history files are equal. With
        /// `switchesWAL` the cluster's WAL ends with the zeros of a switched segment.
        @Test("A standby cluster does not stream from its source's twin", arguments: [false, true])
        func plainSource(switchesWAL: Bool) throws {
            let servers = try PlainPostgresPair(.replicated, servers: 3, placement: .loopback)
            let (source, twin) = (servers.second, servers.all[2])
            try run(
                "create role site login replication password 'far'; create table t (who text)",
                at: servers.first)
            for standby in [source, twin] {
                let session = try Session(standby.endpoint, within: .seconds(30))
                try #require(
                    waitUntil("\(standby.name) has the table") {
                        (try? session.value("table t union select 'x'")) == "x"
                    })
            }
            try servers.first.stop()
            for server in [source, twin] {
                try server.promote()
                try run("insert into t values ('\(server.name)'); checkpoint", at: server)
            }
            let cluster = try Arena.makeCluster(nodes: 2, placement: .loopback, lease: .seconds(4))
            try twin.stop()
            try cluster.follow(
                [source, twin].map(\.endpoint.address), port: 5433, as: "site", password: "far")
            try cluster.start()
            try cluster.until(cluster.isFollowing, within: Arena.timeout)
            if switchesWAL {
                try run("select pg_switch_wal()", at: source)
                let end = try Session(source.endpoint, within: .seconds(30)).value(
                    "select pg_current_wal_flush_lsn()")
                try cluster.until("the switch has arrived", within: Arena.timeout) {
                    values("select pg_last_wal_replay_lsn() >= '\(end ?? "")'", in: cluster) == ["t", "t"]
                }
            }
            try source.kill()
            try twin.start()
            try run(
                "set statement_timeout = 0; select pg_logical_emit_message(true, '', repeat('x', 50000000))",
                at: twin)

            let view = try cluster.until(
                Condition("it names the other WAL") {
                    $0.source?.failure?.contains("its WAL differs") == true
                },
                within: Arena.timeout)
            #expect(view.source?.streaming == false)
            #expect(values("table t", in: cluster) == [source.name, source.name])
            let leader = try cluster.node(view.leader ?? "")
            try leader.order("reinit", leader.name, within: Arena.timeout)
            try cluster.until("both members have the twin's data", within: Arena.timeout) {
                values("table t", in: cluster) == [twin.name, twin.name]
            }
            try cluster.destroy()
        }
    }
}

extension Cluster {
    /// Unlike `untilFollowing`, this also holds for two members, of which only one votes.
    fileprivate var isFollowing: Condition {
        let names = nodes.map(\.name)
        return Condition("all members follow the source") { view in
            view.source?.streaming == true && names.allSatisfy { view.member($0)?.isHealthy == true }
        }
    }
}
