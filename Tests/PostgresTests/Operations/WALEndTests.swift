import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

/// The end of WAL in a standby's files, held against what Postgres says of it.
@Suite struct WALEndTests {
    @Test(.requiresPostgres) func theFilesTellWhereTheLastCommitEndsInNewAndRecycledSegments() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                let wal = WALDirectory(b.postgres.dataDirectory)
                let files = WALEndFinder(wal: wal, timeline: 1, segmentBytes: 16 << 20)
                func segment(after count: UInt64) throws -> String {
                    let lsn = LSN(try a.position.bytes + count * files.segmentBytes)
                    return wal.path + "/"
                        + WALNames.segment(lsn, timeline: 1, segmentBytes: files.segmentBytes)
                }
                var exact = 0
                let sizes = [0, 1, 700, 4000, 8100, 8192, 9000, 20_000, 3, 1_000_000, 50, 17_000_000, 5]
                for isRecycled in [false, true] {
                    if isRecycled {
                        try a.sql("create table filling as select generate_series(1, 50000)")
                        try b.catchUp(with: a)
                        let old = try Files.read(try segment(after: 0), at: 0, count: 16 << 20)
                        for count: UInt64 in 1...3 {
                            try Files.replaceDurably(try segment(after: count), old)
                        }
                        try a.sql("select pg_switch_wal()")
                    }
                    for size in sizes {
                        try a.sql("select pg_logical_emit_message(true, 'test', repeat('x', \(size)))")
                        let flushed = try a.position
                        try b.catchUp(with: a)
                        let end = try #require(try files.read()).lsn
                        #expect(end >= flushed, "after \(size) bytes")
                        if try end <= a.position { exact += 1 }
                    }
                }
                #expect(exact >= sizes.count * 2 - 1)

                let later = WALNames.segment(try a.position, timeline: 2, segmentBytes: files.segmentBytes)
                try Files.replaceDurably(try segment(after: 9), [1, 2, 3])
                #expect(throws: SystemError.self) { try files.read() }
                try Files.replaceDurably("\(wal.path)/\(later)", [])
                #expect(try files.read() == nil)
            }
        }
    }
}
