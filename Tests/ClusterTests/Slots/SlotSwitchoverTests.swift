import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Logical slots at a switchover", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct SlotSwitchoverTests {
        @Test("The new primary has the slots of the old one, at their positions, and no others")
        func exact() throws {
            try SlotStage.run { stage in
                try stage.sql("create database shop")
                for name in ["again", "app", "gone", "left", "live"] { try stage.create(name) }
                try stage.create("doomed", in: "shop")
                try stage.create("twophase", ", false, true")
                try stage.awaitCarried(["again", "app", "doomed", "gone", "left", "live", "twophase"])
                try changeAndSwitchOver(stage)
                try createAndSwitchOver(stage)
                try dropAndFailOver(stage)
            }
        }

        private func changeAndSwitchOver(_ stage: SlotStage) throws {
            let file = stage.cluster.directory + "/live.changes"
            let command = try stage.receiver(of: "live", into: file)
            // It ends with an error when the primary stops.
            let live = try Thread.start(name: "live") { _ = try? Tool.attempt(command, within: .seconds(90)) }
            try stage.cluster.until("the consumer reads") { try stage.slots(where: "active") == ["live"] }
            let rows = try stage.write(1000)
            let end = try stage.sql("select pg_current_wal_lsn()")
            try Tool.run(try stage.receiver(of: "left", into: "/dev/null") + ["-F", "0", "-E"] + end)
            for name in ["app", "twophase"] { #expect(try stage.consume(name) == rows) }
            try stage.sql("drop database shop")
            for name in ["gone", "again"] { try stage.sql("select pg_drop_replication_slot('\(name)')") }
            try stage.create("again")
            try stage.switchOver()
            live.join()

            let kept = ["again", "app", "left", "live", "twophase"]
            #expect(try stage.slots() == kept)
            #expect(try stage.slots(where: "two_phase") == ["twophase"])
            let received = SlotStage.numbers(try Files.readText(file).split(separator: "\n").map(String.init))
            #expect(received.count == rows.count)
            let next = try stage.write(3)
            for name in kept {
                let got = try stage.consume(name)
                #expect(got.count == next.count && got.suffix(3) == next, "\(name) gets \(got.count) rows")
            }
            try stage.awaitCarried(try stage.slots())
        }

        private func createAndSwitchOver(_ stage: SlotStage) throws {
            let primary = try stage.cluster.primary()
            try stage.create("late")
            // It waits until a standby carries the slot, or is abandoned when the slot is first listed.
            _ = try primary.command("switchover", within: Arena.timeout * 2)
            #expect(try stage.slots().contains("late"))
        }

        private func dropAndFailOver(_ stage: SlotStage) throws {
            let primary = try stage.cluster.primary()
            let others = stage.cluster.others(than: primary)
            try stage.cluster.until(stage.cluster.bearsALoss, within: Arena.timeout)
            try stage.write(100)
            try stage.consume("app")
            try stage.sql("select pg_drop_replication_slot('again')")
            try stage.cluster.until("one standby has heard of it") {
                others.contains { (try? stage.slots(on: $0).contains("again")) == false }
            }
            try primary.losePower()
            try stage.cluster.until(.primary(isNot: primary.name), seenBy: others, within: Arena.timeout)
            #expect(try !stage.slots().contains("again"))
            let next = try stage.write(3)
            #expect(try stage.consume("app") == next)
        }

        @Test("A new slot is protected although its consumer reads nothing while the others go on")
        func unread() throws {
            try SlotStage.run(with: ["hot_standby_feedback = on"]) { stage in
                try stage.create("app")
                try stage.awaitCarried(["app"])
                // No copy is loaded during a pause.
                try stage.cluster.primary().order("pause")
                try stage.create("unread")
                let rows = try stage.write(10)
                let then = try stage.sql("select txid_current()")[0]
                let passed =
                    "select count(*) from pg_replication_slots where catalog_xmin::text::int > \(then)"
                try stage.cluster.until("app and both standbys need only later catalog rows") {
                    try stage.sql("select txid_current(); checkpoint")
                    try stage.consume("app")
                    pause(.milliseconds(500))
                    return try stage.sql(passed) == ["3"]
                }
                try stage.cluster.primary().order("resume")
                try stage.awaitCarried(["app", "unread"])
                try stage.switchOver()
                #expect(try stage.consume("unread") == rows)
            }
        }

        @Test("A hundred slots in several databases are carried")
        func hundred() throws {
            try SlotStage.run(with: ["max_replication_slots = 120"]) { stage in
                let names = (100..<200).map { "s\($0)" }
                for number in 0..<4 {
                    try stage.sql("create database d\(number)")
                    for name in names[number * 25..<number * 25 + 25] {
                        try stage.create(name, in: "d\(number)")
                    }
                }
                try stage.awaitCarried(names)
                try stage.write(10)
                let advance = """
                    select pg_replication_slot_advance(slot_name, pg_current_wal_lsn())
                    from pg_replication_slots where database = current_database()
                    """
                for number in 0..<4 { try stage.sql(advance, in: "d\(number)") }
                let positions = "select slot_name || confirmed_flush_lsn from pg_replication_slots order by 1"
                let before = try stage.sql(positions)
                try stage.switchOver()
                #expect(try stage.sql(positions) == before)
                try stage.awaitCarried(names)
            }
        }
    }

    /// For Postgres 17 and later.
    @Suite(
        "Failover slots", .tags(.failoverSlots), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct FailoverSlotTests {
        private static let failover = ", false, false, true"

        @Test("Without sync_replication_slots the agents carry them, and consumers wait for present standbys")
        func carriedByAgents() throws {
            try SlotStage.run { stage in
                let first = try stage.cluster.primary()
                try first.order("config", "set", "synchronized_standby_slots=\(try memberSlots(stage))")
                try stage.create("app", Self.failover)
                try stage.awaitCarried(["app"])
                try switchOverAndBack(stage)

                // What the consumer confirmed in the last seconds before a failover comes again.
                let place = try stage.sql("select max(confirmed_flush_lsn) from pg_replication_slots")[0]
                try stage.awaitCarried(["app"], where: "confirmed_flush_lsn >= '\(place)'")
                let rows = try stage.write(10)
                try stage.cluster.until(stage.cluster.bearsALoss, within: Arena.timeout)
                try first.losePower()
                try stage.cluster.until(
                    .primary(isNot: first.name), seenBy: stage.cluster.others(than: first),
                    within: Arena.timeout)
                let more = try stage.write(3)
                #expect(try stage.consume("app") == rows + more)
            }
        }

        @Test("With sync_replication_slots Postgres does, also on a former primary, until it is turned off")
        func carriedByPostgres() throws {
            try SlotStage.run(with: ["sync_replication_slots = on", "hot_standby_feedback = on"]) { stage in
                try stage.alterSystem(["synchronized_standby_slots = '\(try memberSlots(stage))'"])
                for name in ["app", "gone"] { try stage.create(name, Self.failover) }
                try stage.awaitCarried(["app", "gone"], where: "synced")
                try stage.sql("select pg_drop_replication_slot('gone')")
                try switchOverAndBack(stage)
                try stage.awaitCarried(["app"], where: "synced")

                try stage.alterSystem(["sync_replication_slots = off"])
                try stage.write(10)
                try stage.consume("app")
                let place = try stage.sql("select max(confirmed_flush_lsn) from pg_replication_slots")[0]
                try stage.awaitCarried(["app"], where: "confirmed_flush_lsn >= '\(place)'")
            }
        }

        private func memberSlots(_ stage: SlotStage) throws -> String {
            try stage.sql(
                "select slot_name from pg_replication_slots where slot_type = 'physical' order by 1"
            )
            .joined(separator: ",")
        }

        private func switchOverAndBack(_ stage: SlotStage) throws {
            let first = try stage.cluster.primary()
            for target in [nil, first] {
                let rows = try stage.write(1000)
                #expect(try stage.consume("app").count == rows.count)
                try stage.switchOver(to: target)
                #expect(try stage.slots() == ["app"])
                let next = try stage.write(3)
                let got = try stage.consume("app")
                #expect(got.count == next.count && got.suffix(3) == next, "it gets \(got.count) rows")
                try stage.awaitCarried(["app"])
                try stage.cluster.until("consumers wait for both standbys") {
                    let names = try stage.sql("show synchronized_standby_slots")[0].split(separator: ",")
                    return try names.sorted().joined(separator: ",") == memberSlots(stage)
                }
            }
        }
    }
}
