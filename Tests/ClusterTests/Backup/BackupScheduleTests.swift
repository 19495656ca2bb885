import FoundationEssentials
import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Backups by schedule and by command", .tags(.slow, .backups), .serialized, .requiresRoot,
        .requiresPostgres, .requiresCluster)
    struct BackupScheduleTests {
        @Test("The first backup comes by itself, a gap brings another, and a switchover breaks none for good")
        func story() throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                let standby = cluster.others(than: primary)[0]
                for words in [["backup", "create"], ["backup", "list"]] {
                    let refusal = try standby.command(words)
                    #expect(refusal.status == 1 && refusal.error.contains("backup configure"))
                }
                try cluster.configureBackups(["--verify-every", "off"])
                #expect(try standby.command("backup", "create", "--type", "daily").status == 64)
                try cluster.until("the first backup has begun") { primary.log().contains("a backup begins") }
                let told = try standby.order("backup", "create", "--type", "incr").output
                #expect(told.contains("is complete: incr"), "\(told)")
                #expect(try BackupList(on: standby).backups.map(\.type) == ["full", "incr"])
                let text = try standby.order("backup", "list").output
                for part in ["UTC", "Can be restored to", "Next backup: diff"] {
                    #expect(text.contains(part))
                }
                let findings = try standby.command("doctor", "--json").output
                #expect(findings.contains("backups go to") && !findings.contains("archive_"), "\(findings)")

                try loseSegment(cluster, primary, seenFrom: standby)
                try switchOverAmidBackup(cluster, to: standby)
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        private func loseSegment(_ cluster: Cluster, _ primary: ClusterNode, seenFrom standby: ClusterNode)
            throws
        {
            let (lost, next) = (try primary.switchWAL(), try primary.switchWAL())
            try cluster.until("both segments are archived") {
                try !cluster.repositoryFiles("\(next)-*.zst").isEmpty
            }
            try FileManager.default.removeItem(
                atPath: try #require(try cluster.repositoryFiles("\(lost)-*").first))
            // Until the primary's agent has seen it archived, the segment may still be on its way.
            try cluster.until("the list names the gap") {
                try BackupList(on: standby).gap?.contains(lost) == true
            }
            try cluster.until("the gap is an alarm") { primary.log().contains("event=archive-gap") }
            try cluster.until("a new backup has closed it", within: Arena.timeout) {
                try primary.log().ranges(of: "is complete").count >= 3 && standby.shows("archive_gap", 0)
            }
            let list = try BackupList(on: standby)
            #expect(list.backups.map(\.type) == ["full", "incr", "diff"])
            #expect(list.spans.count == 2 && list.gap == nil)
        }

        private func switchOverAmidBackup(_ cluster: Cluster, to successor: ClusterNode) throws {
            let former = try cluster.primary()
            let (command, process) = try cluster.heldBackup(askedOn: former)
            try former.order("switchover", "--to", successor.name)
            try cluster.until("the former primary's pgBackRest is gone") { !Processes.isAlive(process) }
            let outcome = try command.outcome(in: cluster)
            #expect(outcome.status == 0 && outcome.output.contains("on \(successor.name)"), "\(outcome)")
            let list = try BackupList(on: former)
            #expect(list.backups.last?.type == "full" && list.backups.last?.timeline == 2)
            #expect(list.spans.map(\.timeline) == [1, 2] && list.gap == nil)
            for node in cluster.nodes { #expect(!node.log().contains("event=backup-fails")) }
            #expect(!successor.log().contains("event=archive-gap"))
        }
    }

    @Suite(
        "Backups under faults", .tags(.backupFaults), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct BackupScheduleFaultTests {
        @Test("The next primary takes up the backup of a lost one, and the list needs no primary")
        func memberLost() throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                try cluster.configureBackups(Cluster.noSchedule)
                let lost = try cluster.primary()
                let others = cluster.others(than: lost)
                try lost.order("backup", "create")
                // Nobody is left to ask again: the repository alone tells of the backup.
                let (command, _) = try cluster.heldBackup(askedOn: lost)
                try lost.losePower()
                _ = try? command.outcome(in: cluster)
                try cluster.until(.primary(isNot: lost.name), seenBy: others, within: Arena.timeout)
                try trial.writesGoOn()
                let successor = try cluster.primary()
                try cluster.until("the backup is taken up", within: Arena.timeout) {
                    successor.log().contains("is complete")
                }
                let list = try BackupList(on: successor)
                #expect(list.backups.map(\.timeline) == [1, 2] && list.backups.allSatisfy { $0.restorable })
                #expect(list.spans.map(\.timeline) == [2] && list.unfinished == nil)
                #expect(!successor.log().contains("event=archive-gap"))
                try trial.expectNothingLost()

                try successor.losePower()
                let last = try #require(others.first { $0.name != successor.name })
                try cluster.until("no primary is left") { try !last.view().writable }
                #expect(try BackupList(on: last).spans.map(\.timeline) == [2])
            }
        }

        @Test("A command on a standby waits through a failover")
        func failover() throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                try cluster.configureBackups(Cluster.noSchedule)
                let lost = try cluster.primary()
                let asker = cluster.others(than: lost)[0]
                let (command, _) = try cluster.heldBackup(askedOn: asker)
                try lost.losePower()
                let outcome = try command.outcome(in: cluster)
                #expect(outcome.status == 0 && outcome.output.contains("Waiting for a primary"), "\(outcome)")
                #expect(try BackupList(on: asker).backups.last?.restorable == true)
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        @Test("A full repository is a clear error and an alarm; writes go on, and backups stay restorable")
        func repositoryFull() throws {
            let cluster = try Arena.makeCluster()
            // The archive keeps its room, or pgBackRest would wait a minute for a segment. Nodes see only
            // what was mounted before they started.
            let backups = cluster.repository + "/backup"
            try Tool.run(["install", "-d", "-o", "postgres", "-g", "postgres", cluster.repository, backups])
            let disk = try SmallDisk(at: backups, kilobytes: 32 << 10)
            defer { try? disk.remove() }
            try Arena.trial(on: cluster, once: .counted(2)) { cluster, trial in
                try cluster.configureBackups(Cluster.noSchedule)
                let primary = try cluster.primary()
                let standby = cluster.others(than: primary)[0]
                try standby.order("backup", "create")
                try disk.fill()
                let refusal = try standby.command("backup", "create", within: Arena.timeout)
                #expect(refusal.status == 1 && refusal.error.contains("No space left"), "\(refusal)")
                try cluster.until("every member shows it") { try standby.shows("backup_failing", 1) }
                #expect(primary.log().contains("event=backup-fails"))
                for word in ["status", "doctor"] {
                    #expect(try standby.command(word).output.contains("No space"))
                }
                try trial.writesGoOn()
                #expect(try BackupList(on: standby).backups.map(\.restorable) == [true])

                try primary.order("switchover", "--to", standby.name)
                try cluster.until("the next primary has tried it too", within: Arena.timeout) {
                    standby.log().contains("the backup failed")
                }
                #expect(!standby.log().contains("event=backup-fails"))
                #expect(!standby.log().contains("the alarm backup-fails"))
                try disk.makeRoom()
                try cluster.until("the backup is taken again by itself", within: Arena.timeout) {
                    try standby.shows("backup_failing", 0)
                }
                #expect(try BackupList(on: standby).backups.map(\.restorable) == [true, true])
                try trial.expectNothingLost()
            }
        }
    }
}
