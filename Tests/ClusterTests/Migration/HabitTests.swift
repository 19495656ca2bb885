import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Habits from Patroni and repmgr", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct HabitTests {
        @Test("Their commands work, /config has no secret, and a switchover waits for its time", .tags(.slow))
        func story() throws {
            try Arena.trial { cluster, trial in
                let first = try cluster.primary()
                let second = cluster.others(than: first)[0]
                let name = try first.view().cluster
                #expect(try second.order("list", name).output.contains("Primary \(first.name)"))
                #expect(try second.order("cluster", "show").output.contains("Primary \(first.name)"))
                #expect(try second.command("restart", name).status == 1)
                #expect(try second.command("switchover", "--leader", second.name).status == 1)
                #expect(try second.command("list", "other", "-f", "json").output.contains(#""exit_code":64"#))
                try expectConfig(on: second)

                for words in [["2020-01-01 02:00"], ["in 1h", "--force"], ["in 1h", "--abort"]] {
                    #expect(try second.command(["switchover", "--at"] + words).status == 64)
                }
                let plan = try second.order("switchover", "--at", "in 1h", "--dry-run").output
                #expect(plan.contains("Would schedule") && plan.contains("Would switch over"), "\(plan)")
                #expect(try second.order("restart", "--at", "02:00").output.contains("time zone"))
                try second.order("switchover", "--at", "in 1h")
                #expect(try second.command("switchover", "--at", "in 2h").status != 0)
                #expect(
                    try second.order("status").output.contains("Scheduled: restart of \(second.name) at 2"))
                #expect(try second.order("status", "--json").output.contains(#""time":"2"#))
                try second.order("switchover", "--abort", "--force")
                try second.order("flush", name, "restart")
                #expect(try second.order("status", "--json").output.contains(#""scheduled":[]"#))

                try second.order("switchover", second.name, "--at", "in 2s")
                try first.untilItRecords("is done: \(second.name) is the primary", in: cluster)
                try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                try first.order("standby", "switchover", "--siblings-follow")
                #expect(try cluster.primary().name == first.name)
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        private func expectConfig(on node: ClusterNode) throws {
            try node.order("edit-config", "-p", "work_mem=5MB", "-p", "app.token=hush", "--force")
            #expect(try node.order("show-config").output.contains("5MB"))
            let config = try node.get("/config").body
            #expect(config.contains(#""work_mem":"5MB""#) && config.contains(#""ttl":2"#), "\(config)")
            #expect(!config.contains("hush") && !config.contains("app.token"), "\(config)")
            try node.order("edit-config", "-p", "work_mem=null", "-p", "app.token=null")
        }
    }
}

extension ClusterNode {
    /// Waits until `matriarch events` shows a line with that text.
    func untilItRecords(_ text: String, in cluster: Cluster) throws {
        try cluster.until("the events say '\(text)'", within: Arena.timeout * 2) {
            try log().contains(text) && order("events").output.contains(text)
        }
    }
}
