import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Cloned machines", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct DuplicateTests {
        /// The snapshots halt the originals for a moment, which must not cost the lease.
        private static let settings = ["lease_duration": "\(Int(Arena.longLease.seconds))s"]

        private func bootClones(of originals: [ClusterNode], in cluster: Cluster, _ trial: Trial) throws {
            for (clone, original) in zip(cluster.spares, originals) {
                try clone.becomeClone(of: original, among: cluster.nodes)
            }
            try trial.writesGoOn()
            for clone in cluster.spares { try clone.start() }
        }

        private func untilRefused(_ cluster: Cluster) throws {
            for clone in cluster.spares {
                try cluster.until(
                    "an alarm names \(clone.address), and the clone knows", within: Arena.timeout
                ) {
                    try cluster.nodes[0].command("alarms").output.contains("the machine at \(clone.address),")
                        && clone.command("explain").output.contains("this machine is a copy")
                }
                // A start as a standby may be under way when the clone learns that it is one. The agent kills
                // that server as soon as it runs.
                try cluster.until("the clone runs no Postgres", within: Arena.timeout) {
                    let isStandby = try? clone.value("select pg_is_in_recovery()")
                    #expect(isStandby != "f")
                    return isStandby == nil
                }
            }
        }

        @Test("The clone of a sole voter is refused, also when it restarts while its original is down")
        func soleVoter() throws {
            let cluster = try Arena.makeCluster(nodes: 2, spares: 1)
            try Arena.trial(on: cluster, once: cluster.isWhole) { cluster, trial in
                let (primary, clone) = (try cluster.primary(), cluster.spares[0])
                try bootClones(of: [primary], in: cluster, trial)
                try untilRefused(cluster)
                try trial.writesGoOn()
                let force = try clone.command("quorum", "force", "--yes")
                #expect(force.status == 1 && force.error.contains("a moment ago"), "\(force)")

                try [primary, clone].losePower()
                try clone.returnPower()
                try cluster.until("the clone has had the time of several elections", within: Arena.timeout) {
                    try #require((try? clone.view())?.leader == nil)
                    return clone.age ?? .zero > Arena.lease * 4
                }
                try clone.losePower()
                try primary.returnPower()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        @Test(
            "An old snapshot that boots while its original is down loses no row of the standby", .tags(.slow))
        func soleVoterAfterLoss() throws {
            let cluster = try Arena.makeCluster(nodes: 2, spares: 1, settings: Self.settings)
            defer { _ = try? cluster.destroy() }
            try cluster.start()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            let (original, clone) = (try cluster.primary(), cluster.spares[0])
            let standby = try #require(cluster.nodes.first { $0 !== original })
            func untilStandby(has tables: String) throws {
                let query =
                    "select string_agg(relname, ' ' order by relname) from pg_class where relname ~ '^made_'"
                try cluster.until("the standby has \(tables)", within: Arena.timeout) {
                    (try? standby.value(query)) == tables
                }
            }
            try clone.becomeClone(of: original, among: cluster.nodes)
            _ = try original.value("create table made_1_later ()", at: original.entrance)
            try untilStandby(has: "made_1_later")
            try original.losePower()
            try clone.start()
            try cluster.until("the clone takes writes", within: Arena.timeout) {
                (try? clone.view().writable) == true
            }
            _ = try clone.value("create table made_2_on_clone ()")
            try untilStandby(has: "made_1_later made_2_on_clone")

            let openings = original.log().ranges(of: "event=open ").count
            try original.returnPower()
            try cluster.until("the original is refused", within: Arena.timeout) {
                try original.command("explain").output.contains("this machine is a copy")
            }
            #expect(original.log().ranges(of: "event=open ").count == openings)

            try clone.losePower()
            try cluster.until("a quorum is forced", within: Arena.timeout) {
                try original.command("quorum", "force", "--yes", within: Arena.timeout).status == 0
            }
            try untilStandby(has: "made_1_later")
        }

        @Test("Clones of all members fence no original", .tags(.slow)) func allMembers() throws {
            let cluster = try Arena.makeCluster(spares: 3, settings: Self.settings)
            try Arena.trial(on: cluster, once: cluster.bearsALoss) { cluster, trial in
                try bootClones(of: cluster.nodes, in: cluster, trial)
                try untilRefused(cluster)
                try cluster.nodes[0].order("switchover")
                try trial.writesGoOn()
                try cluster.spares.losePower()
                try cluster.until("the alarms end", within: Arena.timeout) {
                    try cluster.nodes[0].command("alarms").status == 0
                }
                #expect(!cluster.nodes.contains { $0.log().contains("event=rolled-back ") })
                try trial.expectNothingLost()
            }
        }
    }
}
