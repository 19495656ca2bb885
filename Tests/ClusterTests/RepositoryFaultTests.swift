import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Backup repository with faults", .serialized, .requiresRoot, .requiresPostgres, .requiresHerd)
    struct RepositoryFaultTests {
        @Test("While the repository is full, writes go on; with room the archive catches up by itself")
        func full() throws {
            let herd = try Arena.makeHerd(lease: Arena.longLease)
            try herd.machine.makeDirectory(herd.repository)
            let disk = try SmallDisk(at: herd.repository, kilobytes: 64 << 10)
            let stage = try RepositoryStage(herd)
            try herd.configureBackups(Herd.noSchedule)
            try disk.fill()
            let segment = try writeUntilArchivingFails(stage)
            try disk.makeRoom()
            try stage.untilArchived(segment)
            #expect(try stage.listing(herd.repository).contains(segment))

            let away = herd.others(than: try herd.primary())[0]
            try away.stop()
            try herd.until("\(away.name) is missed") {
                try herd.primary().view().member(away.name)?.reachable == false
            }
            let again = try herd.primary().command("backup", "configure", "--repository", herd.repository)
            #expect(again.status == 75 && again.error.contains(away.name), "\(again)")
            #expect(try herd.configureBackups(["--yes"]).contains("not tested on \(away.name)"))
            try herd.destroy()
        }

        @Test(
            "An S3 server that goes away stops no write, and a new endpoint that is away is refused",
            .requiresS3)
        func unreachable() throws {
            let stage = try RepositoryStage(
                try Arena.makeHerd(nodes: 1, placement: .loopback, lease: Arena.longLease))
            let server = try S3Server(beside: stage.herd)
            try stage.configure(try stage.flags(for: server) + Herd.noSchedule)
            server.stop()
            let segments = try (0..<3).map { _ in try stage.writeSegment() }
            try stage.refused(["--repository", "s3://\(S3Server.bucket)/other"], "can't be reached", "pg1")
            #expect(try stage.ask("select last_archived_wal < '\(segments[0])' from pg_stat_archiver") == "t")
            try server.start()
            try stage.untilArchived(segments[2])
            server.stop()
            try stage.herd.destroy()
        }

        private func writeUntilArchivingFails(_ stage: RepositoryStage) throws -> String {
            try stage.writeSegment()
            try stage.herd.until("archiving fails") {
                try stage.ask("select failed_count > 0 from pg_stat_archiver") == "t"
            }
            return try stage.writeSegment()
        }
    }
}
