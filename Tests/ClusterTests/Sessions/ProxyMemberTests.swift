import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("A proxy member", .tags(.sessions), .requiresRoot, .requiresPostgres, .requiresCluster)
    struct ProxyMemberTests {
        @Test("Its sessions outlive each database machine, it never votes, and nothing waits for it")
        func life() throws {
            try SessionStage.run(spares: 1) { stage in
                let (cluster, proxy) = (stage.cluster, stage.cluster.spares[0])
                try proxy.configure(["node_kind": "proxy", "postgres_bin_directory": "/nonexistent"])
                try proxy.start()
                let hasJoined = Condition("the proxy serves") {
                    $0.member(proxy.name).map { $0.role == "proxy" && $0.serving && $0.ready == true } == true
                }
                try cluster.until(hasJoined, within: Arena.timeout)
                #expect(try !cluster.nodes[0].order("url").output.contains(proxy.address))
                #expect(try proxy.order("url").output.contains("@\(proxy.address):5432/"))
                #expect(try proxy.value("select pg_is_in_recovery()", at: proxy.readers) != nil)
                #expect(
                    try proxy.command("member", "promote-voter", proxy.name).error.contains("never votes"))
                #expect(try proxy.command("switchover", "--to", proxy.name).error.contains("is a proxy"))
                let forced = try proxy.command("quorum", "force", "--dry-run")
                #expect(forced.error.contains("Run the command on a surviving data member"), "\(forced)")

                let session = try stage.open(proxy)
                try session.run("set app.tenant = 'kept'")
                for _ in 1...2 {
                    try Arena.untilPromisesAreOver(cluster, lease: .seconds(4))
                    let primary = try cluster.primary()
                    try primary.stop(within: Arena.timeout)
                    #expect(try session.outcome(of: "show app.tenant") == "kept")
                    try primary.start()
                    try cluster.until(cluster.isWhole, within: Arena.timeout)
                    try cluster.until(.counted(2), within: Arena.timeout)
                }
                try cluster.until("the proxy has counted its session") {
                    try proxy.order("events").output.contains("through the proxy on \(proxy.name): 1 moved")
                }
                // A witness would get the vote that is free now.
                let demoted = cluster.others(than: try cluster.primary())[0]
                try proxy.order("member", "demote-voter", demoted.name, "--yes")
                #expect(try cluster.primary().view().members.count(where: \.voter) == 1)
                try proxy.order("member", "promote-voter", demoted.name)

                try proxy.losePower()
                try expectNothingWaits(for: proxy, stage)
            }
        }

        private func expectNothingWaits(for proxy: ClusterNode, _ stage: SessionStage) throws {
            let (cluster, home) = (stage.cluster, stage.cluster.nodes[0])
            let isAway = Condition("the proxy is away") { $0.member(proxy.name)?.reachable == false }
            try cluster.until(isAway, within: Arena.timeout)
            try stage.switchOver()
            try home.order("config", "set", "lease_duration=6s")
            for _ in 1...2 { try home.order("secret", "rotate") }
            try home.order("password", "rotate", "replication")
            try home.order("restart", "--rolling", within: Arena.timeout * 2)
            try cluster.until(.counted(2), within: Arena.timeout)
            try home.upgrade()
            try home.order("upgrade", "finish", "--yes")
            try cluster.until(.counted(2), within: Arena.timeout)
            try home.order("release", "--dry-run")
            try home.order("member", "remove", proxy.name, "--yes")
        }
    }
}
