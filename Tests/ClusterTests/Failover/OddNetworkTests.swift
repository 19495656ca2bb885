import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Odd networks", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct OddNetworkTests {
        /// Postgres cuts what is longer than 63 bytes: with these, nothing that it sees would tell members
        /// apart.
        private static let longPrefix = String(repeating: "n", count: 54)

        @Test(
            "IPv6 only, and names that differ in their last letter only: founded, switched over, failed over")
        func ipv6() throws {
            var options = Cluster.Options(settings: ["lease_duration": "\(Int(Arena.lease.seconds))s"])
            options.isIPv6Only = true
            options.namePrefix = Self.longPrefix
            let cluster = try Cluster(options, programs: Programs(directory: BuiltPrograms.directory))
            try cluster.start()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            try cluster.until(.counted(2), within: Arena.timeout)
            let trial = try Trial(cluster)
            defer { trial.end() }

            let first = try cluster.primary()
            let target = cluster.others(than: first)[0]
            try first.order("switchover", "--to", target.name)
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            #expect(try cluster.primary().name == target.name)
            try trial.expectNothingLost()

            try target.losePower()
            try cluster.until(
                .primary(isNot: target.name), seenBy: cluster.others(than: target), within: Arena.timeout)
            try trial.writesGoOn()
            try target.returnPower()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            try trial.expectNothingLost()
            trial.end()
            trial.expectOneWriter()
            try cluster.destroy()
        }
    }
}
