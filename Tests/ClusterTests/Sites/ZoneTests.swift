import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Zones", .tags(.sites), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct ZoneTests {
        @Test("Five members in three zones bear the loss of each, and commits reach a second zone")
        func eachZone() throws {
            let cluster = try Arena.makeCluster(nodes: 5, lease: .seconds(4))
            let zones = ["a", "a", "a", "b", "c"]
            for (node, zone) in zip(cluster.nodes, zones) { try node.configure(["zone": zone]) }
            func members(_ zone: String) -> [ClusterNode] {
                zip(cluster.nodes, zones).filter { $1 == zone }.map(\.0)
            }
            let isSpread = Condition("each zone has one voter, and commits need two zones") { view in
                let near = view.synchronous.standbys.count { $0 <= "pg3" }
                return view.writable && view.members.suffix(2).allSatisfy(\.voter)
                    && view.members.count(where: \.voter) == 3 && view.synchronous.standbys.count >= 3
                    && (view.primary ?? "" > "pg3" || near < view.synchronous.need)
            }
            try Arena.trial(on: cluster, once: isSpread) { cluster, trial in
                let primary = try cluster.primary()
                for told in [try primary.order("explain").output, try primary.get("/ui").body] {
                    #expect(told.contains("If a zone is lost now"), "\(told)")
                }
                let findings = try primary.command("doctor").output
                #expect(findings.ranges(of: #/if zone [abc] is lost/#).count == 3, "\(findings)")
                for zone in ["a", "b", "c"] {
                    try members(zone).losePower()
                    try trial.writesGoOn(through: members(zone == "b" ? "c" : "b").map(\.entrance))
                    for node in members(zone) { try node.returnPower() }
                    try cluster.until(cluster.isWhole, within: Arena.timeout)
                    try cluster.until(isSpread, within: Arena.timeout)
                }
                try trial.expectNothingLost()
            }
        }
    }
}
