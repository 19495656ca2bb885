import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite(.tags(.minorVersions), .requiresRoot, .requiresPostgres, .requiresCluster)
    struct MinorThenMajorTests {
        private static let earlier = Machine.fetched("postgresql-14.22/bin/postgres")

        @Test(
            "A major upgrade follows a minor update of the running servers, and nothing is lost",
            .enabled(if: earlier != nil, "run: scripts/fetch/postgres 14.22"))
        func upgrade() throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease)
            let bin = cluster.directory + "/postgres-bin"
            try Tool.run(["ln", "-s", SourceTree.directory(of: try #require(Self.earlier)), bin])
            for node in cluster.nodes { try node.configure(["postgres_bin_directory": bin]) }
            try Arena.trial(on: cluster, once: cluster.bearsALoss) { cluster, trial in
                func versions() -> [Int] {
                    cluster.nodes.map { (try? $0.value("show server_version_num")).flatMap { Int($0) } ?? 0 }
                }
                #expect(versions() == [140_022, 140_022, 140_022])
                try Tool.run(["ln", "-sfn", try PostgresInstallation.installed(14).bin, bin])
                try cluster.until("all run the new minor version", within: Arena.timeout * 3) {
                    _ = try cluster.nodes[0].command("checks", "--now")
                    return versions().allSatisfy { $0 > 140_022 }
                }
                try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                let programs = try PostgresInstallation.installed(18).bin
                try cluster.nodes[0].order(
                    "upgrade", "--to", "18", "--bin-directory", programs, "--yes", within: Arena.timeout * 3)
                try cluster.nodes[0].order("upgrade", "finish", "--yes", within: Arena.timeout * 3)
                try cluster.until("all run 18", within: Arena.timeout) {
                    versions().allSatisfy { $0 >= 180_000 }
                }
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }
    }
}
