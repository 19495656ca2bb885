import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "The page when it is first loaded", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct StatusPageTests {
        @Test("A standby's page shows a failover although it was not being viewed at the time")
        func failover() throws {
            try Arena.trial { cluster, trial in
                let lost = try cluster.primary()
                try lost.losePower()
                try cluster.until(.primary(isNot: lost.name), within: Arena.timeout)
                try trial.writesGoOn()
                let primary = try cluster.primary()
                let standby = try #require(cluster.others(than: lost).first { $0.name != primary.name })
                try cluster.until(.replica(standby.name), within: Arena.timeout)
                // Polling the page would itself make the agent gather the events.
                pause(.seconds(5))
                let page = try standby.get("/ui").body
                #expect(page.contains("\(primary.name) took over from \(lost.name)"), "\(page)")
                try lost.returnPower()
                try cluster.until(.replica(lost.name), within: Arena.timeout)
            }
        }
    }
}
