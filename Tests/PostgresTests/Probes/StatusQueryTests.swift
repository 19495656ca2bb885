import Glibc
import Platform
import Supervision
import Synchronization
import TestSupport
import Testing

@testable import Postgres

@Suite struct StatusQueryTests {
    @Test(.requiresPostgres) func aControlFileThatOtherProgramsHaveMisreadIsReadAgain() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.perform(.stop(bound: .seconds(20)))
                var (other, _) = try Self.withHeldControlData(a)
                let program =
                    "#!/bin/sh\n\(a.postgres.program("pg_controldata")) \"$@\" | sed s/16777216/131072/\n"
                try Files.replaceDurably(other.program("pg_controldata"), Array(program.utf8), mode: 0o755)
                other.programsFile = BinDirectoryRecord(stateDirectory: other.binDirectory, setting: nil)
                let query = StatusQuery(other)
                try #require(query.look()?.unusable != nil)
                try other.programsFile?.write(a.postgres.binDirectory)
                #expect(query.look()?.unusable == nil)
            }
        }
    }

    /// The node keeps the report with the later date, and clones data that is reported as torn.
    @Test(.requiresPostgres) func aSlowPollFromBeforeARewindEndedIsOlderThanTheRewindsReport() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.perform(.stop(bound: .seconds(20)))
                let (slow, hold) = try Self.withHeldControlData(a)
                try Files.replaceDurably(a.postgres.tornMarker, [])
                let polled = Mutex<PostgresReport?>(nil)
                let poll = try Thread.start(name: "poll") {
                    let report = StatusQuery(slow).look()
                    polled.withLock { $0 = report }
                }
                waitUntil("the poll has seen the marker") { Files.exists(hold) }
                try Files.removeDurably(a.postgres.tornMarker)
                let fresh = a.report
                try Files.removeDurably(hold)
                poll.join()
                let stale = try #require(polled.withLock { $0 })
                #expect(stale.isTorn && !fresh.isTorn)
                #expect(stale.takenAt < fresh.takenAt)
            }
        }
    }

    /// The same data with a pg_controldata that makes the file `hold`, and waits until that is removed.
    private static func withHeldControlData(_ node: Instance) throws -> (PostgresInstance, hold: String) {
        let (real, hold) = (node.postgres, node.directory.file("hold"))
        var slow = real
        slow.binDirectory = node.directory.file("bin")
        try Files.makeDirectory(slow.binDirectory)
        try Files.replaceLink(slow.program("postgres"), to: real.program("postgres"))
        let script = """
            #!/bin/sh
            : > \(hold); while [ -e \(hold) ]; do sleep 0.01; done
            exec \(real.program("pg_controldata")) "$@"

            """
        try Files.replace(slow.program("pg_controldata"), script)
        try #require(chmod(slow.program("pg_controldata"), 0o700) == 0)
        return (slow, hold)
    }
}
