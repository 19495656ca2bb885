import Consensus
import Glibc
import Platform
import TestSupport
import Testing

@testable import Backup
@testable import Postgres
@testable import Supervision

@Suite(.tags(.slowOnPostgres), .serialized) struct ArchiveTests {
    /// Two primaries die while the archive is down. Timeline 2 was used by a dead branch, and 3 and 5 never.
    private static func twoFailovers(_ kind: ArchiveStage.Kind) throws {
        let stage = try ArchiveStage(kind)
        let (a, b, c) = (stage.first, try stage.standby("b"), try stage.standby("c"))
        let known = try a.fillSegment()
        waitUntil("the archive has a segment that the standbys hold") { stage.has(known) }
        let dead = "1\t0/9000000\ta dead branch\n"
        try Files.replace(a.postgres.data("00000002.history"), dead)
        if kind == .pgBackRest {
            let push = ["archive-push", a.postgres.data("00000002.history")]
            try stage.tool.run(push, within: .seconds(60))
        } else {
            try a.shell("cp 00000002.history \(stage.place)")
        }
        try stage.close()
        var names = try (1...2).map { _ in try a.fillSegment() }
        b.slots = [c.member.slotName]
        try c.catchUp(with: a)
        try c.perform(.freeze)
        try b.takeOver(from: a, as: 4, skipping: [2, 3])
        try c.perform(.follow(c.upstream(b, timeline: 4)))
        names += try (1...2).map { _ in try b.fillSegment() }
        try c.takeOver(from: b, as: 6, skipping: [5])

        let during = try waitFor("the outage is told") {
            let outcome = try c.round(from: nil)
            return outcome.failure == nil ? nil : outcome
        }
        let firstLacking = try #require(WALNames.segment(names[0], segmentBytes: 1 << 24)).number
        #expect(during.upTo.bytes >> 24 <= firstLacking)
        #expect(try #require(during.lag).rpoSeconds == nil)
        try stage.open()
        #expect(try c.archiveAll(from: during.upTo, isBusy: kind == .opaque || kind == .library) == [])
        if kind == .pgBackRest { #expect(try c.round(from: c.position).lag?.rpoSeconds != nil) }
        for name in names + (2...6).map({ WALNames.history($0) }) { #expect(stage.has(name), "\(name)") }
        #expect(try stage.text(of: "00000002.history").contains("a dead branch"))
        #expect(try stage.text(of: "00000004.history").hasPrefix("1\t"))
        #expect(try stage.text(of: "00000005.history").hasPrefix("# burnt"))
        #expect(try ArchiveStatusFiles(c.context.wal).ready().allSatisfy { $0.hasPrefix("00000006") })
    }

    @Test(.requiresPostgres) func whatTwoPrimariesLeftIsArchivedByAGuardedCommand() async {
        await #expect(processExitsWith: .success) { onRealPostgres { try Self.twoFailovers(.guarded) } }
    }

    @Test(.requiresPostgres) func whatTwoPrimariesLeftIsArchivedByAnyCommand() async {
        await #expect(processExitsWith: .success) { onRealPostgres { try Self.twoFailovers(.opaque) } }
    }

    @Test(.tags(.from15), .requiresPostgres, .enabled(if: ChosenPostgres.major >= 15))
    func whatTwoPrimariesLeftIsArchivedByALibrary() async {
        await #expect(processExitsWith: .success) { onRealPostgres { try Self.twoFailovers(.library) } }
    }

    @Test(.requiresPostgres) func whatTwoPrimariesLeftIsArchivedByPgBackRest() async {
        await #expect(processExitsWith: .success) { onRealPostgres { try Self.twoFailovers(.pgBackRest) } }
    }

    @Test(.requiresPostgres) func aBackupIsTakenBeforeTheCheckpointOfAPromotionHasEnded() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let stage = try ArchiveStage(.pgBackRest)
                let (a, b) = (stage.first, try stage.standby("b"))
                // Postgres spreads that checkpoint, and takes a tenth of a second for each of these pages.
                try a.sql("create table pages as select generate_series(1, 200000)")
                try b.takeOver(from: a, as: 2)
                try #require(try b.sql("select timeline_id from pg_control_checkpoint()") == "1")
                let run = BackupRun(try #require(b.backup), b.postgres)
                #expect(try run.handleLogLine(.full, isWanted: { true }, onProgress: { _ in }).hasSuffix("F"))
            }
        }
    }

    @Test(.requiresPostgres) func anOutageIsNotTakenForAKnownNameAndAKnownNameBlocksNothing() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let stage = try ArchiveStage(.opaque)
                let (a, b) = (stage.first, try stage.standby("b"))
                let known = try a.fillSegment()
                waitUntil("the archive has it") { stage.has(known) }
                let from = try a.position
                try stage.close()
                let lacking = try a.fillSegment()
                try b.catchUp(with: a)
                try a.perform(.stop(bound: .seconds(20)))
                try b.perform(.freeze)
                _ = try b.awaitSettled()
                try stage.open()
                try b.arm()
                _ = try b.promote(PromotionPlan(timeline: 2, skip: []))
                let marks = ArchiveStatusFiles(b.context.wal)
                _ = try waitFor("the archiver is idle") { try marks.ready().isEmpty ? true : nil }

                // The archiver has nothing to fail on, so only the refusals show the outage.
                try stage.close()
                for _ in 1...5 { #expect(try b.round(from: from).upTo <= from) }
                try stage.open()
                // As an agent leaves it that dies while it hands a known name to the archiver.
                try marks.markReady(known)
                try b.archiveAll(from: from, isBusy: true)
                #expect(stage.has(lacking) && marks.isDone(known))
            }
        }
    }

    @Test(.requiresPostgres) func whatIsGoneOrDiffersIsToldOnceAndAPartOfAFileIsAFailure() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let stage = try ArchiveStage(.guarded)
                let (a, b) = (stage.first, try stage.standby("b"))
                try a.fillSegment()
                let from = try a.position
                let names = try (1...4).map { _ in try a.fillSegment() }
                waitUntil("the archive has them") { stage.has(names[3]) }
                try b.takeOver(from: a, as: 2)
                try b.sql("checkpoint")
                try b.shell(
                    """
                    rm pg_wal/\(names[0]); cd \(stage.place); rm \(names[0]) \(names[3])
                    cp \(names[2]) \(names[1]); truncate -s 100000 \(names[2])
                    """)
                let first = try b.round(from: from)
                #expect(first.missing?.contains("no member has \(names[0])") == true, "\(first)")
                #expect(first.missing?.contains("different content, for \(names[1])") == true, "\(first)")
                #expect(first.failure?.contains(names[2]) == true, "\(first)")
                #expect(WALNames.segment(first.upTo, timeline: 1, segmentBytes: 1 << 24) == names[2])
                #expect(stage.has(names[3]))
                try Files.removeDurably("\(stage.place)/\(names[2])")
                #expect(try b.archiveAll(from: from) == [])
                try b.shell("cmp pg_wal/\(names[2]) \(stage.place)/\(names[2])")
            }
        }
    }

    @Test(.requiresPostgres) func whatThePrimaryLacksComesFromAMemberThatFollowsIt() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let stage = try ArchiveStage(.guarded)
                let (a, b, c) = (stage.first, try stage.standby("b"), try stage.standby("c"))
                try a.fillSegment()
                let from = try a.position
                try stage.close()
                let name = try a.fillSegment()
                try a.fillSegment()
                b.slots = [c.member.slotName]
                try c.catchUp(with: a)
                try c.perform(.freeze)
                try b.takeOver(from: a, as: 2)
                try b.sql("checkpoint")
                try b.shell("rm pg_wal/\(name)")
                try stage.open()
                let plan = ArchivePlan(from: from, siblings: [b.upstream(c, timeline: 2, valid: false)])
                let early = try #require(b.attempt(.archive(plan)).archive)
                #expect(early.missing == nil && early.upTo == from && !stage.has(name))
                try c.perform(.follow(c.upstream(b, timeline: 2)))
                _ = try waitFor("it is fetched") {
                    let outcome = try #require(b.attempt(.archive(plan)).archive)
                    #expect(outcome.missing == nil)
                    return outcome.upTo > from ? true : nil
                }
                try a.shell("cmp pg_wal/\(name) \(stage.place)/\(name)")
            }
        }
    }

    @Test(.requiresPostgres) func aHangingArchiveIsAFailureAndACancelledRoundEndsItsCommand() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let stage = try ArchiveStage(.opaque)
                let (a, b) = (stage.first, try stage.standby("b"))
                try a.archiveAll(from: nil)
                let from = try a.position
                try Files.replace(stage.place + "/hangs", "")
                let name = try a.fillSegment()
                let round = ArchiveMaintenanceRun(
                    plan: ArchivePlan(from: from), failingTime: .milliseconds(200))
                let told = try waitFor("the hang is told") { try round.run(in: a.context).failure }
                #expect(told.contains(name))
                #expect(try a.round(from: from).upTo <= from)

                try b.takeOver(from: a, as: 2)
                let cancellation = Cancellation()
                let commands = { (try? ProcessTable.children(of: getpid())) ?? [] }
                let isCommand: @Sendable (ProcessTable.Entry) -> Bool = { $0.command == "sh" }
                let canceller = try Thread.start(name: "cancel") {
                    waitUntil("the command runs") {
                        (try? ProcessTable.children(of: getpid()))?.contains(where: isCommand) == true
                    }
                    cancellation.cancel()
                }
                let outcome = b.context(cancellation) { _ in }.outcome(of: .archive(ArchivePlan(from: from)))
                canceller.join()
                #expect(outcome.archive == nil && !commands().contains(where: isCommand))
                try Files.removeDurably(stage.place + "/hangs")
                try b.archiveAll(from: from)
                #expect(stage.has(name))
            }
        }
    }
}
