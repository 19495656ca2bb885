import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("All machines were off", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct ColdStartTests {
        /// Places in the cluster: the last primary is 0.
        private static let orders = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]]

        // row 44
        @Test(
            "They boot in any order: the second brings writes back, and nothing that everyone had is lost",
            .tags(.slow))
        func anyOrder() throws {
            try Arena.trial(.off) { cluster, trial in
                for node in cluster.nodes { try node.configure(["cold_start_wait": "2s"]) }
                defer { for node in cluster.nodes { try? node.configure(["cold_start_wait": nil]) } }
                for order in ColdStartTests.orders {
                    let mark = try leaveMark(cluster)
                    let nodes = try inPlaces(cluster)
                    try nodes.losePower()
                    try boot(order.map { nodes[$0] }, cluster, trial)
                    for node in cluster.nodes { #expect(try isMarked(node, mark), "\(order)") }
                }
            }
        }

        @Test("They boot together: nobody waits for a lease, however long it is, and nothing is lost")
        func together() throws {
            try Arena.trialWithLongestLease { cluster, trial in
                let nodes = try inPlaces(cluster)
                try nodes.losePower()
                for node in nodes { try node.returnPower() }
                // The boot wait would last for 60 s.
                try cluster.until(cluster.isWhole, within: .seconds(50))
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        // row 45
        @Test("The freshest one stays away: the others wait for it as told, then go on without")
        func staleOnes() throws {
            try Arena.trial(.off) { cluster, trial in
                for node in cluster.nodes { try node.configure(["cold_start_wait": "6s"]) }
                defer { for node in cluster.nodes { try? node.configure(["cold_start_wait": nil]) } }
                let nodes = try inPlaces(cluster)
                let fault = Moment.current
                try nodes.losePower()
                let start = Moment.current
                for node in nodes.dropFirst() { try node.returnPower() }
                try trial.writesGoOn()
                #expect(Moment.current - start >= .seconds(6))
                try nodes[0].returnPower()
                try cluster.until(.replica(nodes[0].name), within: Arena.timeout)
                try trial.expectLossOnlyAround(fault)
            }
        }

        @Test(
            "In the middle of a batch with a savepoint for each row: the others go on, who was primary joins",
            .tags(.slow))
        func savepoints() throws {
            try Arena.trial { cluster, trial in
                let nodes = try inPlaces(cluster)
                let batch = try Session(nodes[0].database, within: .seconds(10))
                try batch.run("create temporary table rows (n int); begin")
                for n in 0..<80 { try batch.run("savepoint s\(n); insert into rows values (\(n))") }
                // A standby that starts from here does not know which transactions to show.
                for node in nodes + nodes {
                    try Session(node.database, within: .seconds(10)).run("checkpoint", within: .seconds(60))
                }
                let stories = nodes.map(Story.init)
                try nodes.losePower()
                for node in nodes.dropFirst() { try node.returnPower() }
                try trial.writesGoOn()
                try nodes[0].returnPower()
                try cluster.until(cluster.isSettled, within: Arena.timeout)
                #expect(stories.contains { $0.since.contains("refuses connections until it receives more") })
                try trial.expectNothingLost()
            }
        }

        /// The primary first.
        private func inPlaces(_ cluster: Cluster) throws -> [ClusterNode] {
            let primary = try cluster.primary()
            return [primary] + cluster.others(than: primary)
        }

        private func boot(_ nodes: [ClusterNode], _ cluster: Cluster, _ trial: Trial) throws {
            try nodes[0].returnPower()
            try cluster.until("\(nodes[0].name) answers alone") {
                (try? nodes[0].get("/liveness"))?.status == 200
            }
            #expect(try nodes[0].get("/primary").status == 503, "one of three writes")
            try nodes[1].returnPower()
            try trial.writesGoOn()
            try nodes[2].returnPower()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
        }

        /// A row that is on every node before the power goes.
        private func leaveMark(_ cluster: Cluster) throws -> String {
            let session = try Session(try cluster.primary().entrance, within: .seconds(10))
            _ = try session.run("create table if not exists marks (id text)")
            let mark = "\(getpid())-\(Moment.current)"
            _ = try session.run("insert into marks values ('\(mark)')")
            try cluster.until("every node has the mark") {
                try cluster.nodes.allSatisfy { try isMarked($0, mark) }
            }
            return mark
        }

        private func isMarked(_ node: ClusterNode, _ mark: String) throws -> Bool {
            let session = try Session(node.database, within: .seconds(10))
            return try session.value("select count(*) from marks where id = '\(mark)'") == "1"
        }
    }
}
