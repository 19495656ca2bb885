import Platform
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

@Suite struct SlotTests {
    /// A standby that streams from elsewhere leaves a slot behind that would keep dead rows for ever.
    @Test(.requiresPostgres) func aSlotKeepsNoRowsForWhoStreamsFromSomebodyElse() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let b = try Instance("b")
                try b.join(a)
                try b.awaitStreaming()
                _ = try b.sql("alter system set hot_standby_feedback = on")
                _ = try b.sql("select pg_reload_conf()")
                let slot = "select slot_name from pg_replication_slots where xmin is not null"
                let name = try waitFor("rows are kept for it") { try a.sql(slot) }
                try b.kill()
                let idle = "select count(*) from pg_replication_slots where active"
                _ = try waitFor("nobody streams") { try a.sql(idle) == "0" ? true : nil }
                let here = try #require(try a.sql("select pg_current_wal_insert_lsn()").flatMap { LSN($0) })

                try a.perform(
                    .tendSlots(SlotMaintenancePlan([PhysicalSlotTarget(slot: name, reached: here)])))
                #expect(try a.sql(slot) == name, "it may come back")
                let elsewhere = PhysicalSlotTarget(slot: name, reached: here, streamsElsewhere: true)
                try a.perform(.tendSlots(SlotMaintenancePlan([elsewhere])))
                #expect(try a.sql(slot) == nil)
                let kept = "from pg_replication_slots where slot_name = '\(name)'"
                #expect(try a.sql("select restart_lsn <= '\(here)' \(kept)") == "t")
            }
        }
    }

    @Test(.requiresPostgres) func anAbsentMembersSlotIsRenewedAtItsLimitAndAUsersSlotIsNot() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let plan = SlotMaintenancePlan([PhysicalSlotTarget(slot: "matriarch_c", reached: nil)])
                func place(_ slot: String) throws -> String? {
                    try a.sql("select restart_lsn from pg_replication_slots where slot_name = '\(slot)'")
                }
                try a.perform(.tendSlots(plan))
                _ = try a.sql("select pg_create_physical_replication_slot('mine', true)")
                let before = (member: try #require(try place("matriarch_c")), user: try place("mine"))
                _ = try a.sql("create table filler as select generate_series(1, 20000) n")
                _ = try a.sql("checkpoint")
                try a.perform(.tendSlots(plan))
                #expect(try place("matriarch_c") == before.member)

                let lowered = Array("matriarch.member_slot_limit = 1000\n".utf8)
                _ = try Files.append(a.postgres.data("postgresql.auto.conf"), lowered)
                _ = try a.sql("select pg_reload_conf()")
                _ = try waitFor("it is renewed") {
                    try a.perform(.tendSlots(plan))
                    return try place("matriarch_c") != before.member ? true : nil
                }
                #expect(try place("mine") == before.user)
            }
        }
    }

    // row 71
    @Test(.requiresPostgres) func aStandbyKeepsSlotsMovesThemAndMakesALostOneAgain() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let b = try Instance("b")
                try b.join(a)
                b.slots = ["matriarch_a", "matriarch_c"]
                try b.perform(.configure(b.configuration(asPrimary: false)))
                func place(_ slot: String) throws -> LSN {
                    let row = "select restart_lsn from pg_replication_slots where slot_name = '\(slot)'"
                    return try #require(try b.sql(row).flatMap { LSN($0) })
                }
                let before = try place("matriarch_a")
                #expect(try place("matriarch_c") == before)

                _ = try a.sql("create table filler as select generate_series(1, 20000) n")
                try b.catchUp(with: a)
                let replayed = try waitFor("it is replayed") {
                    b.report.replayed.flatMap { $0 > before ? $0 : nil }
                }
                let goals = [
                    PhysicalSlotTarget(slot: "matriarch_a", reached: replayed),
                    PhysicalSlotTarget(slot: "matriarch_c", reached: nil),
                    PhysicalSlotTarget(slot: "matriarch_gone", reached: replayed),
                ]
                try b.perform(.tendSlots(SlotMaintenancePlan(goals)))
                #expect(try place("matriarch_a") == replayed)
                #expect(try place("matriarch_c") == before, "an unknown position moves nothing")
                _ = try place("matriarch_gone")
                // Backwards is no error: the owner was cloned anew, perhaps.
                try b.perform(
                    .tendSlots(
                        SlotMaintenancePlan([PhysicalSlotTarget(slot: "matriarch_a", reached: before)])))
                #expect(try place("matriarch_a") == replayed)

                // The slot of an owner that stays away loses its WAL at the limit, and does not stay lost.
                _ = try b.sql("alter system set max_slot_wal_keep_size = '1MB'")
                _ = try b.sql("alter system set wal_keep_size = 0")
                _ = try b.sql("select pg_reload_conf()")
                let status = "select wal_status from pg_replication_slots where slot_name = 'matriarch_c'"
                _ = try waitFor("it is lost", within: .seconds(60)) {
                    _ = try a.sql("select pg_switch_wal()")
                    _ = try a.sql("insert into filler select generate_series(1, 20000)")
                    _ = try a.sql("checkpoint")
                    try b.catchUp(with: a)
                    _ = try b.sql("checkpoint")
                    return try b.sql(status) == "lost" ? true : nil
                }
                try b.perform(.tendSlots(SlotMaintenancePlan(goals)))
                #expect(try ["reserved", "extended"].contains(b.sql(status)))
            }
        }
    }
}
