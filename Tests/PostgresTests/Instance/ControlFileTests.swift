import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

struct ControlFileTests {
    @Test(.requiresPostgres) func noValueOfADamagedFileIsUsed() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.perform(.stop(bound: .seconds(30)))
                let path = a.postgres.data("global/pg_control")
                let intact = try Files.readAll(path, limit: 1 << 20)
                let segmentSize =
                    try #require(intact.firstRange(of: [0, 32, 0, 0, 0, 0, 0, 1])).lowerBound + 4
                for (offset, count) in [(0, 512), (0, 4), (segmentSize, 4)] {
                    try Files.overwrite(path, at: UInt64(offset), with: [UInt8](repeating: 0, count: count))
                    let report = try #require(StatusQuery(a.postgres).look())
                    #expect(report.systemIdentifier == nil && report.position == nil)
                    #expect(report.unusable?.contains(#/pg_control.* is damaged/#) == true, "\(report)")
                    try Files.overwrite(path, at: 0, with: intact)
                    #expect(try #require(StatusQuery(a.postgres).look()).unusable == nil)
                }
            }
        }
    }

    @Test(.requiresPostgres) func aRunningPrimaryRewritesItsDamagedFile() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let system = try ControlData.read(a.postgres).systemIdentifier
                try Files.overwrite(a.postgres.data("global/pg_control"), at: 0, with: [0, 0, 0, 0])
                let query = StatusQuery(a.postgres)
                _ = try waitFor("the primary answers again") { query.look()?.state == .primary ? true : nil }
                #expect(try ControlData.read(a.postgres).systemIdentifier == system)
            }
        }
    }

    @Test(.requiresPostgres) func dataWithOtherChecksumsIsNotRewound() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let split = try Split()
                let postgres = split.a.postgres
                _ = try postgres.run(
                    "pg_checksums", ["--disable", postgres.dataDirectory], timeout: .seconds(60))
                let before = try ControlData.read(postgres)
                let outcome = split.a.attempt(.rewind(split.plan))
                #expect(
                    outcome.result
                        == .impossible(
                            "a has data_checksums off, but b has data_checksums "
                                + "on"))
                #expect(try ControlData.read(postgres) == before && !Files.exists(postgres.tornMarker))
            }
        }
    }
}
