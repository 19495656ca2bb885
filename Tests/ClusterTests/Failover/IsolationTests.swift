import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("What is cut off does no harm", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct IsolationTests {
        // row 16
        @Test("The primary is cut off: it stops writing before another begins, and follows when it is back")
        func primary() throws {
            try Arena.trial { cluster, trial in
                let lonely = try cluster.primary()
                let others = cluster.others(than: lonely)
                try lonely.cut(.everything)
                try cluster.until(.primary(isNot: lonely.name), seenBy: others, within: Arena.timeout)
                try trial.writesGoOn()
                #expect(!trial.watch.writable().contains(lonely.name))
                #expect(try lonely.get("/primary").status == 503)
                try lonely.heal()
                try cluster.until(.replica(lonely.name), within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        // row 19
        @Test("The primary is heard but hears nothing: another takes over")
        func deafPrimary() throws {
            try Arena.trial { cluster, trial in
                let deaf = try cluster.primary()
                try deaf.cut(.incoming)
                try cluster.until(
                    .primary(isNot: deaf.name), seenBy: cluster.others(than: deaf), within: Arena.timeout)
                try trial.writesGoOn()
                try deaf.heal()
                try cluster.until(.replica(deaf.name), within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        // row 17
        @Test("A standby is cut off: nothing changes for writers, no term is wasted, and it catches up")
        func standby() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let term = try primary.view().term
                let lonely = cluster.others(than: primary)[0]
                let clients = try Undisturbed(trial, through: cluster.others(than: lonely))
                let client = try Session(lonely.entrance, within: .seconds(10))
                let fault = Moment.current
                try lonely.cut(.everything)
                try cluster.until(
                    Condition("\(lonely.name) is told as unreachable") {
                        $0.member(lonely.name)?.reachable == false
                    }, seenBy: [primary], within: Arena.timeout)
                try cluster.until("some leases have passed") { Moment.current - fault > Arena.lease * 3 }
                // Its 5432 leads nowhere: open sessions are cut, new ones wait.
                let end = #expect(throws: SessionError.self) {
                    try client.run("select 1", within: Arena.timeout)
                }
                if case .timedOut? = end { Issue.record("the session was never cut") }
                #expect(throws: SessionError.self) { try Session(lonely.entrance, within: .seconds(2)) }
                try clients.expect("while it is cut off")
                try lonely.heal()
                try cluster.until(.replica(lonely.name), seenBy: [primary], within: Arena.timeout)
                try cluster.until("clients get to the primary through \(lonely.name) again") {
                    let session = try? Session(lonely.entrance, within: .seconds(10))
                    return (try? session?.value("select pg_is_in_recovery()")) == "f"
                }
                try clients.expect("when it is back")
                #expect(try primary.view().term == term)
                try trial.expectNothingLost()
            }
        }
    }
}
