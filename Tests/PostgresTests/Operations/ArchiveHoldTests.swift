import Consensus
import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

@Suite struct ArchiveHoldTests {
    @Test(.requiresPostgres) func theHoldMovesOnlyForwardAndIsMadeAgainWhenItIsLost() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                func held(_ column: String = "restart_lsn") throws -> String? {
                    try b.sql(
                        "select \(column) from pg_replication_slots where slot_name = 'matriarch_archive'")
                }
                try b.hold(.keep(from: nil))
                let first = try #require(try held().flatMap { LSN($0) })
                let written = try a.write(1)
                _ = try waitFor("it is replayed") { b.report.replayed ?? .zero >= written ? true : nil }
                try b.hold(.keep(from: written))
                try b.hold(.keep(from: first))
                #expect(try held().flatMap { LSN($0) } == written)
                try b.hold(.keep(from: LSN(1 << 40)))
                #expect(try held("restart_lsn <= pg_last_wal_replay_lsn()") == "t")

                b.slots = [a.member.slotName]
                try b.perform(.configure(b.configuration(asPrimary: false)))
                try b.sql("alter system set max_slot_wal_keep_size = '1MB'")
                try b.sql("alter system set wal_keep_size = 0")
                try b.sql("select pg_reload_conf()")
                _ = try waitFor("it is lost", within: .seconds(60)) {
                    try a.write(2)
                    try a.sql("checkpoint")
                    try b.catchUp(with: a)
                    try b.sql("checkpoint")
                    return try held("wal_status") == "lost" ? true : nil
                }
                try b.perform(.configure(b.configuration(asPrimary: false)))
                #expect(try b.hold(.keep(from: written)).hasLostHold)
                #expect(try !b.hold(.keep(from: written)).hasLostHold && held() != nil)

                try b.hold(.release)
                #expect(try held() == nil)
                try b.hold(.keep(from: nil))
                b.slots = []
                try b.perform(.configure(b.configuration(asPrimary: false)))
                #expect(try held() == nil, "the last member holds nothing")

                try b.sql(
                    """
                    select pg_create_physical_replication_slot('other' || n)
                    from generate_series(1, current_setting('max_replication_slots')::int) n
                    """)
                #expect(try b.hold(.keep(from: nil)).slots != nil && held() == nil)
            }
        }
    }
}
