import Consensus
import Glibc
import Platform
import Synchronization
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

/// Making and replacing data directories, on real Postgres (protocol: Bootstrap, Rejoining).
@Suite(.tags(.slowOnPostgres), .serialized) struct CopyTests {
    @Test(.requiresPostgres) func aCopyKeepsTheOldDirectoryAndRefusesAForeignSystem() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                try a.found()
                let system = try #require(a.report.systemIdentifier)
                try b.perform(.initialize(attempt: 7, Instance.credentials))
                let foreign = try #require(b.report.systemIdentifier)
                #expect(foreign != system)
                var plan = ClonePlan(
                    member: b.member.id, source: b.upstream(a, timeline: 1, valid: false),
                    systemIdentifier: foreign,
                    configuration: b.configuration(asPrimary: false, timeline: 1))
                let refusal = b.attempt(.clone(plan))
                #expect(refusal.reason?.contains("from has system identifier \(system)") == true)
                #expect(refusal.report.systemIdentifier == foreign)
                #expect(!Files.exists(b.postgres.previousDirectory))

                plan.systemIdentifier = system
                let told = Mutex<[OperationMessage]>([])
                let context = b.context(Cancellation()) { word in told.withLock { $0.append(word) } }
                let outcome = context.outcome(of: .clone(plan))
                #expect(outcome.result == .done)
                #expect(outcome.report.state == .stopped)
                #expect(outcome.report.systemIdentifier == system)
                #expect(outcome.report.foundingMarker == nil)
                let progress = told.withLock { $0.filter { if case .note = $0 { false } else { true } } }
                guard case .copied(let copied)? = progress.last else {
                    Issue.record("no progress is told")
                    return
                }
                #expect(copied.bytes > 1 << 20 && copied.bytes <= copied.total)
                #expect(
                    try ControlData.read(b.postgres, directory: b.postgres.previousDirectory).systemIdentifier
                        == foreign)
                #expect(!Files.exists(b.postgres.unfinishedDirectory))
                // A second copy keeps the first one's predecessor: what it replaces has proven nothing.
                try b.perform(.clone(plan))
                #expect(
                    try ControlData.read(b.postgres, directory: b.postgres.previousDirectory).systemIdentifier
                        == foreign)
                b.releaseCheckedClone()
                #expect(!Files.exists(b.postgres.previousDirectory))
            }
        }
    }

    /// A standby that is kept behind on purpose would follow at once with the primary's settings.
    @Test(.requiresPostgres) func aFirstCopyHasTheSourcesSettingsAndEveryLaterOneTheMembersOwn() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                try a.found()
                try a.sql("alter system set work_mem = '7MB'")
                try b.join(a)
                #expect(try b.sql("show work_mem") == "7MB")
                try b.sql("alter system set recovery_min_apply_delay = '1h'")
                try b.perform(.stop(bound: .seconds(30)))
                let plan = ClonePlan(
                    member: b.member.id, source: b.upstream(a, timeline: 1, valid: false),
                    systemIdentifier: try #require(a.report.systemIdentifier),
                    configuration: b.configuration(asPrimary: false, timeline: 1))
                let automatic = b.postgres.data("postgresql.auto.conf")
                let own = try Files.readText(automatic)
                #expect(own.contains("recovery_min_apply_delay"))

                try b.perform(.clone(plan))
                #expect(try Files.readText(automatic) == own)
            }
        }
    }

    @Test(.requiresPostgres) func whereADiskIsMountedNothingIsReplacedAndDoctorSaysSo() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                #expect(!Files.isMountPoint(a.directory.path))
                var postgres = a.postgres
                postgres.dataDirectory = "/proc"
                let context = OperationContext(
                    instance: postgres, guardEndpoint: a.guardEndpoint, verified: a.verified,
                    cancellation: Cancellation(),
                    tell: { _ in }, statusQuery: StatusQuery(a.postgres))
                let plan = ClonePlan(
                    member: a.member.id, source: a.upstream(a, timeline: 1, valid: false),
                    systemIdentifier: 1, configuration: a.configuration(asPrimary: false, timeline: 1))
                let failure = context.outcome(of: .clone(plan)).result.failure ?? ""
                #expect(failure.contains("data_directory = '/proc'"), "\(failure)")
                #expect(failure.contains("a subdirectory of the mount point"), "\(failure)")
                #expect(postgres.selfReport(within: .seconds(1)).first?.subject == "disk")
            }
        }
    }

    @Test(.requiresPostgres) func aTablespaceThatNothingOfThisNodeLeadsToIsLeftAlone() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                try a.found()
                try b.perform(.initialize(attempt: 7, Instance.credentials))
                // One file system for both: what b finds at the path is the source's own.
                let path = a.directory.file("fast=space")
                try Files.makeDirectory(path)
                try a.sql("create tablespace fast location '\(path)'")
                try a.sql("create table t tablespace fast as select generate_series(1, 1000) n")
                let plan = ClonePlan(
                    member: b.member.id, source: b.upstream(a, timeline: 1, valid: false),
                    systemIdentifier: try #require(a.report.systemIdentifier),
                    configuration: b.configuration(asPrimary: false, timeline: 1))
                let refused = b.attempt(.clone(plan))
                let words = "directory \(path) on this machine already holds PG_\(ChosenPostgres.major)_"
                #expect(refused.reason?.contains(words) == true)
                #expect(try a.sql("select count(*) from t") == "1000")
                let held = try Files.list(path)

                // Once it leads there it is b's to replace; what it held is kept as long as the old data is.
                let space = try #require(try Tablespace.linked(from: a.postgres.dataDirectory).first)
                #expect(space.path == path)
                try space.relink(in: b.postgres.dataDirectory, to: path)
                try b.perform(.clone(plan))
                #expect(try Files.list(space.previous) == held)
                #expect(try Tablespace.linked(from: b.postgres.dataDirectory) == [space])
                b.releaseCheckedClone()
                #expect(try Files.list(path) == held)
            }
        }
    }

    @Test(.requiresPostgres) func aCopyThatIsLargerThanTheDiskCostsNoOldDataAndOtherDisksDoNotCount() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                try a.found()
                try b.perform(.initialize(attempt: 7, Instance.credentials))
                let old = try #require(b.report.systemIdentifier)
                let plan = ClonePlan(
                    member: b.member.id, source: b.upstream(a, timeline: 1, valid: false),
                    systemIdentifier: try #require(a.report.systemIdentifier),
                    configuration: b.configuration(asPrimary: false, timeline: 1))
                let disk = try Files.space(at: a.directory.path).total
                // As large as the disk, though it takes no room.
                func makeHuge(_ file: String) throws {
                    try Files.replaceDurably(file, [])
                    try system("truncate", file) { truncate(file, off_t(disk)) }
                }
                let file = a.postgres.data("base/1/huge")
                try makeHuge(file)
                let refused = b.attempt(.clone(plan))
                #expect(refused.reason?.contains("the whole disk has only") == true)
                #expect(refused.report.systemIdentifier == old)
                // It fits the disk, but not beside the other files there.
                try system("truncate", file) { truncate(file, off_t(disk - Clone.spareBytes - (40 << 20))) }
                try a.shell("fallocate -l 64M ../other-files")
                let crowded = b.attempt(.clone(plan))
                #expect(crowded.reason?.contains("B are free") == true)
                #expect(crowded.report.systemIdentifier == old)
                try Files.removeDurably(file)

                let path = a.directory.file("fast")
                try Files.makeDirectory(path)
                try a.sql("create tablespace fast location '\(path)'")
                let space = try #require(try Tablespace.linked(from: a.postgres.dataDirectory).first)
                let held = try #require(try Files.list(path).first)
                try makeHuge("\(path)/\(held)/huge")
                #expect(try Clone.bytes(of: plan.source, with: [], in: b.context) < disk)
                #expect(try Clone.bytes(of: plan.source, with: [space], in: b.context) > disk)
                #expect(space.sharesDisk(with: b.directory.path))
                #expect(!space.sharesDisk(with: "/proc"))
            }
        }
    }

    @Test(.requiresPostgres) func aCopyThatIsCalledOffLeavesTheOldDirectoryAndNothingElse() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                try a.found()
                try b.perform(.initialize(attempt: 7, Instance.credentials))
                let cancellation = Cancellation()
                let plan = ClonePlan(
                    member: b.member.id, source: b.upstream(a, timeline: 1, valid: false),
                    systemIdentifier: try #require(a.report.systemIdentifier),
                    configuration: b.configuration(asPrimary: false, timeline: 1))
                let before = b.report.systemIdentifier
                cancellation.cancel()
                let outcome = b.context(cancellation) { _ in }.outcome(of: .clone(plan))
                #expect(outcome.reason?.contains("was cancelled") == true)
                #expect(outcome.report.systemIdentifier == before)
                for path in [
                    b.postgres.unfinishedDirectory, b.postgres.previousDirectory,
                    b.directory.file("copy.pgpass"),
                ] {
                    #expect(!Files.exists(path))
                }
            }
        }
    }

    @Test(.requiresPostgres) func aFirstDatabaseIsMadeOnceAndNeverOverData() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                #expect(a.report.state == .absent)
                let made = try a.perform(.initialize(attempt: 3, Instance.credentials))
                #expect(made.state == .stopped)
                #expect(made.foundingMarker == 3)
                #expect(
                    try a.perform(.initialize(attempt: 3, Instance.credentials)).systemIdentifier
                        == made.systemIdentifier)
                // What a failed attempt left may go.
                let again = try a.perform(.initialize(attempt: 4, Instance.credentials))
                #expect(again.foundingMarker == 4)
                #expect(again.systemIdentifier != made.systemIdentifier)
                try a.arm()
                try a.perform(.startPrimary(a.configuration(asPrimary: true)))
                #expect(a.report.foundingMarker == nil)
                try a.perform(.stop(bound: .seconds(30)))
                let refused = a.attempt(.initialize(attempt: 5, Instance.credentials))
                #expect(refused.reason?.contains("holds data") == true)
                #expect(refused.report.systemIdentifier == again.systemIdentifier)
                #expect(
                    try a.postgres.run(
                        "pg_checksums", ["--check", "-D", a.postgres.dataDirectory], timeout: .seconds(60)
                    )
                    .contains("Bad checksums:  0"))
            }
        }
    }

    @Test(.requiresPostgres) func aDirectoryThatCannotBeUsedSaysWhy() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.postgres.preflight()
                try a.perform(.initialize(attempt: 1, Instance.credentials))
                try a.postgres.preflight()
                try Files.replaceDurably(a.postgres.data("PG_VERSION"), Array("13\n".utf8))
                #expect(a.report.unusable?.contains("created by Postgres 13") == true)
                #expect(throws: Failure.self) { try a.postgres.preflight() }
                let start = a.attempt(.startStandby(a.configuration(asPrimary: false)))
                #expect(start.reason?.contains("created by Postgres 13") == true)
                try Files.removeDurably(a.postgres.data("PG_VERSION"))
                #expect(a.report.unusable?.contains("PG_VERSION is missing") == true)
                var elsewhere = a.postgres
                elsewhere.binDirectory = "/nowhere"
                #expect { try elsewhere.preflight() } throws: { "\($0)".contains("postgres_bin_directory") }
                elsewhere = a.postgres
                elsewhere.dataDirectory = "/root"
                #expect { try elsewhere.preflight() } throws: {
                    "\($0)".contains("belongs to") || "\($0)".contains("opendir")
                }
            }
        }
    }
}
