import Lab
import TestSupport
import Testing

extension RealPostgres {
    /// What every major version of PostgreSQL is put through, also where its other suites are not run.
    @Suite(
        "The short story of a cluster", .tags(.story), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct ShortStoryTests {
        @Test("Bootstrap, switchover, failover, rewind and clone under load; nothing acknowledged is lost")
        func story() throws {
            try Arena.trial(on: Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                for node in cluster.nodes {
                    let session = try Session(node.database, within: Arena.timeout)
                    let number = try session.value("show server_version_num").flatMap { Int($0) }
                    #expect(!node.log().contains("are symbolic links"), "no file is a link here")
                    #expect(number.map { $0 / 10_000 } == ChosenPostgres.major)
                }
                try expectQuietMetrics(cluster)
                let successor = cluster.others(than: try cluster.primary())[0]
                try successor.order("switchover", "--to", successor.name)
                try cluster.until(.primary(is: successor.name), within: Arena.timeout)
                try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                try trial.writesGoOn()

                try trial.loseWithWALOfItsOwn(successor)

                let primary = try cluster.primary()
                let cloned = cluster.others(than: primary)[0]
                let before = try Marked(cloned)
                try primary.order("reinit", cloned.name)
                #expect(!before.isSameCopy)
                try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        /// Each member has asked Postgres all that an idle agent asks, and none of it failed.
        private func expectQuietMetrics(_ cluster: Cluster) throws {
            for node in cluster.nodes {
                var names: Set<Substring> = []
                try cluster.until("\(node.name) has sampled Postgres", within: Arena.timeout) {
                    let lines = try node.get("/metrics").body.split(separator: "\n")
                    names = Set(lines.map { $0.prefix { $0 != "{" } }.filter { $0.hasPrefix("pg_stat_") })
                    return !names.isEmpty
                }
                #expect(names.count { $0.hasPrefix("pg_stat_bgwriter_") } == 11, "\(names.sorted())")
                // The watch for a second writer is refused by standbys all the time.
                let errors = node.log().split(separator: "\n")
                    .filter { $0.contains("ERROR:") && !$0.contains(" postgres@postgres ") }
                #expect(errors.isEmpty)
            }
        }
    }
}

extension Trial {
    /// The primary is lost with a commit that no standby has, so it can come back only by `pg_rewind`.
    func loseWithWALOfItsOwn(_ lost: ClusterNode) throws {
        let session = try Session(lost.database, within: Arena.timeout)
        let told = Story(lost)
        try session.run("set synchronous_commit = local")
        for standby in cluster.others(than: lost) { try standby.cut(.replication) }
        try session.run("create table only_there ()")
        try lost.losePower()
        for standby in cluster.others(than: lost) { try standby.heal() }
        try cluster.until(.primary(isNot: lost.name), within: Arena.timeout)
        try writesGoOn()
        try lost.returnPower()
        try cluster.until(cluster.bearsALoss, within: Arena.timeout)
        #expect(
            told.since.contains("rewound to") && !told.since.contains("event=clone"), "\(told.since)")
        let returned = try Session(lost.database, within: Arena.timeout)
        #expect(try returned.value("select to_regclass('only_there') is null") == "t")
    }
}
