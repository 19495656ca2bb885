import Platform
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

@Suite(.serialized) struct DamageSearchTests {
    @Test(.requiresPostgres) func onlyDamagedPagesAreFoundAndTheOldDataStays() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.shell("mkdir -p ../fast/matriarch.previous/old ../data.previous/pg_tblspc")
                try a.sql("create tablespace fast location '\(a.directory.file("fast"))'")
                try Files.replaceLink(
                    a.postgres.previousDirectory + "/pg_tblspc/7",
                    to: a.directory.file("fast/matriarch.previous"))
                try a.sql("create table t tablespace fast as select generate_series(1, 50000)")
                try a.sql("checkpoint")
                #expect(try a.search(all: true).isEmpty)

                let path = try #require(try a.sql("select pg_relation_filepath('t')"))
                let (file, offset) = (a.postgres.data(path), UInt64(150 * 8192))
                let whole = try Files.read(file, at: offset, count: 8192)
                // pg_basebackup passes over both: one looks new, and the other has an LSN in the future.
                try Files.overwrite(file, at: offset, with: .init(repeating: 0, count: 512))
                try Files.overwrite(file, at: offset + 8192, with: .init(repeating: 0x77, count: 512))
                #expect(try a.search(all: true) == [path: 150])
                try Files.overwrite(file, at: offset, with: whole)
                #expect(try a.search(all: false) == [path: 151])
                #expect(
                    try RelationFile(path)?.relation(a.context.openSession(), until: a.context.deadline)
                        == "public.t")
                try a.sql("drop table t")
                #expect(try a.search(all: false).isEmpty)

                DataDirectory.releasePrevious(a.postgres)
                #expect(Files.exists(a.postgres.previousDirectory))
                try PreviousDataDirectory(instance: a.postgres).remove(
                    version: DataDirectory.version(a.postgres))
                try a.shell(
                    "test ! -e ../fast/matriarch.previous && ls -d ../data.previous.*/pg_tblspc/7/old")
            }
        }
    }

    @Test(.requiresPostgres, .tags(.from15)) func aSourceChecksItsPagesBeforeOldDataMakesRoom() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                try a.found()
                try a.sql("create table t as select generate_series(1, 1000)")
                guard case .clone(var plan) = try b.cloneOrder(from: a) else {
                    throw PermanentFailure("no clone")
                }
                func check() throws {
                    try BaseBackup(plan: plan, context: b.context, doing: "").requireUndamagedSource()
                }
                try check()
                let path = try #require(try a.sql("select pg_relation_filepath('t')"))
                try Files.overwrite(a.postgres.data(path), at: 4096, with: [7, 7, 7])
                #expect(throws: BaseBackup.DamagedSourceError.self, performing: check)
                #expect(b.attempt(.clone(plan)).damagedFiles == [String(path.dropFirst("base/".count))])
                plan.isSourceDamaged = true
                #expect(throws: PostgresError.self, performing: check)
            }
        }
    }

    @Test func laterSegmentsAndOtherForksAreRelationFiles() {
        #expect(RelationFile("base/5/16384_vm.12")?.segment == 12)
        #expect(
            ["base/5/t3_16384", "base/5/pg_filenode.map", "global/pg_control"].compactMap(RelationFile.init)
                .isEmpty)
        #expect(
            RelationFile.key(namedIn: "in Datei »/base/1/2/PG_15_202209061/5/16384.1«, Block 7")
                == "5/16384.1")
    }
}

extension Instance {
    /// - Returns: the damaged pages afterwards.
    fileprivate func search(all: Bool) throws -> [String: UInt32] {
        DamageRecord.change(postgres) { $0.isCloneUnchecked = all }
        DataDirectory.releasePrevious(postgres)
        let layout = try #require(try PageScan.ChecksumParameters(open(), until: context.deadline))
        var search = DamageSearch()
        try search.advance(
            under: try #require(Postmaster.find(postgres)), layout, checksClone: true, until: .never)
        return DamageRecord.of(postgres).pages
    }
}
