import Consensus
import Glibc
import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

/// `pg_wal` outside the data directory: by `wal_directory`, or by a link that somebody made.
@Suite(.tags(.slowOnPostgres), .serialized) struct WALPlaceTests {
    private static func expectWAL(
        of node: Instance, in name: String, sourceLocation: SourceLocation = #_sourceLocation
    ) throws {
        let place = node.directory.file(name)
        try #require(Files.target(of: node.postgres.data("pg_wal")) == place, sourceLocation: sourceLocation)
        let names = try Files.list(place)
        #expect(names.contains { $0.utf8.count == 24 }, sourceLocation: sourceLocation)
        let leftovers = names.filter { $0.hasPrefix("matriarch.") && $0 != "matriarch.owner" }
        #expect(leftovers == [], sourceLocation: sourceLocation)
    }

    @Test(.requiresPostgres) func theSettingHoldsThroughInitdbClonesAndRewinds() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let split = try Split { $0.postgres.walDirectory = $0.directory.file("wal") }
                let (a, b) = (split.a, split.b)
                for node in [a, b] { try Self.expectWAL(of: node, in: "wal") }
                try a.complete(.rewind(split.plan))
                try Self.expectWAL(of: a, in: "wal")
                try split.expectFollowing()
                for isDataLost in [false, true] {
                    try a.perform(.stop(bound: .seconds(30)))
                    if isDataLost { try Files.removeTree(a.postgres.dataDirectory) }
                    try a.postgres.preflight()
                    let old = try Files.list(a.directory.file("wal")).filter { $0.utf8.count == 24 }
                    try a.complete(try a.cloneOrder(from: b, timeline: 3))
                    let kept = a.directory.file("wal/matriarch." + (isDataLost ? "kept" : "previous"))
                    #expect(try Files.list(kept).filter { $0.utf8.count == 24 } == old)
                    try split.expectFollowing()
                    a.releaseCheckedClone()
                    // The data may only have been moved.
                    #expect(Files.exists(kept) == isDataLost)
                    try Files.removeTree(kept)
                    try Self.expectWAL(of: a, in: "wal")
                }
            }
        }
    }

    @Test(.requiresPostgres) func aLinkThatSomebodyMadeIsKeptThroughAClone() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let split = try Split()
                let a = split.a
                try a.shell("mv pg_wal ../wal; ln -s \(a.directory.file("wal")) pg_wal")
                try a.interruptRewind(split.plan)
                try a.complete(try a.cloneOrder(from: split.b, timeline: 3))
                try Self.expectWAL(of: a, in: "wal")
                try split.expectFollowing()
            }
        }
    }

    @Test(.requiresPostgres) func theWALOfACrashedPrimaryIsMovedWhereverTheMoveWasInterrupted() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let begun = """
                    mkdir -p $to/matriarch.unfinished; echo "$0" > $to/matriarch.owner

                    """
                let copied =
                    begun + "cp -r pg_wal/0* pg_wal/archive_status $to; ln -s $to matriarch.new_wal\n"
                let phases = [
                    "echo mine > pg_wal/notes",
                    begun + "for file in pg_wal/0*; do echo half > $to/${file#*/}; done",
                    copied,
                    copied + "mv pg_wal matriarch.old_wal",
                    copied + "mv pg_wal matriarch.old_wal; mv matriarch.new_wal pg_wal",
                ]
                for (number, phase) in phases.enumerated() {
                    try a.write(number)
                    try a.kill()
                    a.postgres.walDirectory = a.directory.file("wal\(number)")
                    try a.shell("to=\(a.directory.file("wal\(number)"))\n" + phase)
                    try a.postgres.finishMovingWAL()
                    try a.postgres.preflight()
                    #expect(a.report.unusable == nil)
                    try a.arm()
                    try a.complete(.startPrimary(a.configuration(asPrimary: true)))
                    #expect(
                        try waitFor("it is up") { try? a.sql("select count(*) from mark") } == "\(number + 1)"
                    )
                    try Self.expectWAL(of: a, in: "wal\(number)")
                    let places = "find .. -name '00000001*' -printf '%h\\n' | sed 's,/archive_status$,,'"
                    let copies = try a.shell(places + " | sort -u")
                    #expect(copies.split(separator: "\n") == ["../wal\(number)"])
                }
                #expect(try a.shell("cat */notes").hasPrefix("mine"))
            }
        }
    }

    @Test(.requiresPostgres) func aPlaceThatCannotBeUsedIsRefusedAndNothingInItIsTouched() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                a.postgres.walDirectory = a.directory.file("wal")
                try a.found()
                try a.shell("touch ../file; mkdir -m 500 ../closed; ln -s /nowhere ../dangling")
                let cases = [
                    (a.directory.file("file"), "is not a directory"),
                    (a.directory.file("dangling"), "not a directory"),
                    (a.directory.file("closed"), "must be able to write"),
                    (a.directory.file("closed/wal"), "must be able to write"),
                    (a.directory.file("wal"), "holds WAL"), (a.postgres.dataDirectory, "is a data directory"),
                ]
                for (place, words) in cases {
                    b.postgres.walDirectory = place
                    #expect { try b.postgres.preflight() } throws: {
                        "\($0)".contains("wal_directory = '\(place)'") && "\($0)".contains(words)
                    }
                    #expect(b.attempt(try b.cloneOrder(from: a)).reason?.contains(words) == true)
                }
                try Self.expectWAL(of: a, in: "wal")
            }
        }
    }
}
