import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Comers and strangers", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct JoinRefusalTests {
        // row 33
        @Test("A node that lost all its data and memory is cloned again and becomes what it was")
        func cloneAgain() throws {
            try Arena.trial { cluster, trial in
                let empty = cluster.others(than: try cluster.primary())[0]
                let marked = try Marked(empty)
                try empty.losePower()
                try empty.eraseEverything()
                try empty.returnPower()
                try cluster.until(
                    Condition("\(empty.name) is a healthy voter again") { view in
                        view.member(empty.name).map { $0.isHealthy && $0.voter && $0.role == "replica" }
                            == true
                    }, within: Arena.timeout)
                #expect(!marked.isSameCopy)
                try trial.expectNothingLost()
            }
        }

        @Test("A standby cloned in the middle of a batch with many savepoints follows, and joins after it")
        func cloneDuringBatch() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let batch = try Session(primary.database, within: .seconds(10))
                try batch.run("create temporary table rows (n int); begin")
                for n in 0..<80 { try batch.run("savepoint s\(n); insert into rows values (\(n))") }
                let empty = cluster.others(than: primary)[0]
                try empty.losePower()
                try empty.eraseEverything()
                try empty.returnPower()
                try cluster.until("it follows", within: Arena.timeout) {
                    empty.log().contains("event=follow")
                }
                try batch.run("commit")
                try cluster.until(cluster.isSettled, within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        // row 66
        @Test("A standby promoted by hand is ended, copied anew and follows again; nobody else writes")
        func promotedByHand() throws {
            try Arena.trial { cluster, trial in
                let node = cluster.others(than: try cluster.primary())[0]
                let marked = try Marked(node)
                let session = try Session(node.database, within: .seconds(5))
                _ = try? session.run("select pg_promote()")
                try cluster.until("its agent knows it", within: Arena.timeout) {
                    node.log().contains("somebody promoted Postgres by hand")
                }
                try cluster.until(.replica(node.name), within: Arena.timeout)
                #expect(!marked.isSameCopy)
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        // row 36
        @Test("A node with another database is not let in, and its data stays as it is")
        func foreignDatabase() throws {
            try Arena.trial { cluster, trial in
                let stranger = cluster.spares[0]
                let identifier = try stranger.makeForeignDatabase()
                try stranger.start()
                try cluster.until("the stranger says whose database it has") {
                    stranger.log().contains(identifier)
                }
                #expect(try stranger.systemIdentifier() == identifier)
                #expect(try cluster.primary().view().member(stranger.name)?.role != "replica")
                try stranger.losePower()
                try stranger.heal()
                try stranger.eraseEverything()
                try trial.expectNothingLost()
            }
        }

        @Test(
            "A wrong secret and another major version are refused in words; with the right ones a node joins")
        func wrongSecret() throws {
            try Arena.trial { cluster, trial in
                let stranger = cluster.spares[0]
                try stranger.useAnotherSecret()
                try stranger.start()
                try cluster.until("a member logs the address that it refused") {
                    cluster.nodes.contains { node in
                        node.log().split(whereSeparator: \.isNewline).contains {
                            $0.contains(stranger.address) && $0.contains("secret")
                        }
                    }
                }
                #expect(try cluster.primary().view().members.count == cluster.nodes.count)
                try stranger.losePower()
                try stranger.eraseEverything()

                try stranger.useSecret(of: cluster.nodes[0])
                let (major, other) = (ChosenPostgres.major, ChosenPostgres.major == 16 ? 17 : 16)
                try stranger.pretendPostgres(major: other)
                try stranger.returnPower()
                try cluster.until("the stranger says which version is wanted") {
                    stranger.log().contains(
                        "\(stranger.name) has PostgreSQL \(other), but this cluster runs \(major)")
                }
                #expect(try cluster.primary().view().members.count == cluster.nodes.count)
                try stranger.losePower()
                try stranger.eraseEverything()

                try stranger.configure(["postgres_bin_directory": stranger.postgresBin])
                try stranger.returnPower()
                try cluster.until(.replica(stranger.name), within: Arena.timeout)
                try stranger.stop()
                try trial.expectNothingLost()
            }
            // With a fourth member, and that one dead, it is no cluster for other tests.
            try Arena.makeRoom()
        }
    }
}
