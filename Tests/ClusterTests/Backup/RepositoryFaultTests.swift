import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Backup repository with faults", .tags(.backupFaults), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct RepositoryFaultTests {
        @Test("While the repository is full, writes go on; with room the archive catches up by itself")
        func full() throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease)
            try cluster.machine.makeDirectory(cluster.repository)
            let disk = try SmallDisk(at: cluster.repository, kilobytes: 64 << 10)
            let stage = try RepositoryStage(cluster)
            try cluster.configureBackups(Cluster.noSchedule)
            try disk.fill()
            let segment = try writeUntilArchivingFails(stage)
            try disk.makeRoom()
            try stage.untilArchived(segment)
            #expect(try stage.listing(cluster.repository).contains(segment))

            let away = cluster.others(than: try cluster.primary())[0]
            try away.stop()
            try cluster.until("\(away.name) is missed") {
                try cluster.primary().view().member(away.name)?.reachable == false
            }
            let again = try cluster.primary().command(
                "backup", "configure", "--repository", cluster.repository)
            #expect(again.status == 75 && again.error.contains(away.name), "\(again)")
            #expect(try cluster.configureBackups(["--yes"]).contains("not tested on \(away.name)"))
            try cluster.destroy()
        }

        @Test(
            "An S3 server that goes away stops no write, and a new endpoint that is away is refused",
            .requiresS3)
        func unreachable() throws {
            let stage = try RepositoryStage(
                try Arena.makeCluster(nodes: 1, placement: .loopback, lease: Arena.longLease))
            let server = try S3Server(beside: stage.cluster)
            try stage.configure(try stage.flags(for: server) + Cluster.noSchedule)
            server.stop()
            let segments = try (0..<3).map { _ in try stage.writeSegment() }
            try stage.refused(["--repository", "s3://\(S3Server.bucket)/other"], "can't be reached", "pg1")
            #expect(try stage.ask("select last_archived_wal < '\(segments[0])' from pg_stat_archiver") == "t")
            try server.start()
            try stage.untilArchived(segments[2])
            server.stop()
            try stage.cluster.destroy()
        }

        private func writeUntilArchivingFails(_ stage: RepositoryStage) throws -> String {
            try stage.writeSegment()
            try stage.cluster.until("archiving fails") {
                try stage.ask("select failed_count > 0 from pg_stat_archiver") == "t"
            }
            return try stage.writeSegment()
        }
    }
}
