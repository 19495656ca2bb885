import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "The tag replicatefrom", .tags(.migration), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct CascadeTests {
        /// Waits until Postgres and the status agree that `node` streams from `source`.
        private func until(_ node: ClusterNode, streamsFrom source: ClusterNode, in cluster: Cluster) throws {
            try cluster.until("\(node.name) streams from \(source.name)", within: Arena.timeout) {
                let query = "select sender_host from pg_stat_wal_receiver where status = 'streaming'"
                let host = try? Session(node.database, within: .seconds(5)).value(query)
                let line = try node.view().member(node.name)
                return host == source.address && line?.upstream == source.name && line?.serving == true
            }
        }

        private func expectServing(_ node: ClusterNode, _ trial: Trial) throws {
            try trial.writesGoOn()
            for path in ["/replica", "/replica?lag=16MB", "/readiness", "/health", "/flycheck/pg"] {
                try trial.cluster.until("\(path) of \(node.name) passes") { try node.get(path).status == 200 }
            }
            try trial.cluster.until("status --check passes") {
                try node.command("status", "--check").status == 0
            }
        }

        @Test(
            "A standby streams from its source, does without it, and takes over",
            arguments: [Arena.Mode.auto, .off])
        func cascade(mode: Arena.Mode) throws {
            let cluster = try Arena.makeCluster(
                lease: Arena.longLease, settings: ["synchronous_mode": mode.rawValue])
            let (pg1, pg2, pg3) = (cluster.nodes[0], cluster.nodes[1], cluster.nodes[2])
            try pg3.configure(["tags": "replicatefrom=\(pg2.name)"])
            try Arena.trial(on: cluster, once: .writable) { cluster, trial in
                if try cluster.primary().name != pg1.name { try pg1.order("standby", "switchover") }
                try until(pg3, streamsFrom: pg2, in: cluster)
                try expectServing(pg3, trial)
                #expect(try pg1.order("status").output.contains("\(pg3.name): streams from \(pg2.name)"))
                #expect(try pg1.view().synchronous.standbys == (mode == .auto ? [pg2.name] : []))
                #expect(try !pg1.command("doctor").output.contains("replicatefrom"))

                try pg2.losePower()
                try until(pg3, streamsFrom: pg1, in: cluster)
                try trial.writesGoOn()
                try cluster.until("/replica of \(pg3.name) passes") { try pg3.get("/replica").status == 200 }
                try pg2.returnPower()
                try until(pg3, streamsFrom: pg2, in: cluster)
                try expectServing(pg3, trial)

                try pg1.order("switchover", pg3.name)
                try until(pg2, streamsFrom: pg3, in: cluster)
                try until(pg1, streamsFrom: pg3, in: cluster)
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }
    }
}
