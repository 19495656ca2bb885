import Glibc
import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

struct DefaultSettingsTests {
    @Test(.requiresPostgres) func onlyMembersHaveShortTimeoutsAndTheOperatorsValuesWin() async {
        await #expect(processExitsWith: .success) { onRealPostgres { try Self.story() } }
    }

    @Test func aUsersSlotMayUseTheDiskAndAMembersSlotGoesFirst() throws {
        func limits(wal: UInt64, used: UInt64, at limit: Int? = 90) -> (all: UInt64?, members: UInt64) {
            let found = SlotLimits(
                wal: wal << 30, used: used << 30, free: (100 - used) << 30, readOnlyAt: limit,
                isShort: limit != nil && used >= 80, isFull: limit != nil && used >= 90)
            return (found.all.map { ($0 + 1 << 29) >> 30 }, found.members >> 30)
        }
        #expect(limits(wal: 25, used: 26) == (nil, 16))
        #expect(limits(wal: 50, used: 80) == (58, 4), "the disk may reach 88 %")
        #expect(limits(wal: 60, used: 90) == (58, 2), "the slot that has filled the disk is given up")
        #expect(limits(wal: 2, used: 90) == (5, 2), "a slot that has not is kept")
        #expect(limits(wal: 1, used: 26, at: nil) == (68, 16))
    }

    private static func story() throws {
        let (a, b) = try Instance.withStandby()
        for name in ["wal_sender_timeout", "wal_receiver_timeout"] {
            #expect(try a.sql("show \(name)") == "1min")
        }
        #expect(try b.sql("show wal_receiver_timeout") == "5s")
        #expect(
            try b.sql("select conninfo from pg_stat_wal_receiver")?.contains("wal_sender_timeout=5000ms")
                == true)

        let (name, path) = ("max_slot_wal_keep_size", b.postgres.data("postgresql.conf"))
        func configure(until isWanted: (String?) -> Bool) throws {
            try b.perform(.configure(b.configuration(asPrimary: false)))
            try b.sql("select pg_reload_conf()")
            _ = try waitFor("the value is in force") { isWanted(try b.sql("show \(name)")) ? true : nil }
            #expect(!b.report.hasDrifted)
        }
        let original = try Files.readText(path)
        try Files.replace(path, "\(name) = 3TB\n" + original)
        #expect(b.report.hasDrifted)
        try configure { $0 == "3TB" }
        let kept = b.postgres.data(PreservedAdoptedSettings.fileName)
        try Files.replace(kept, "\(name) = 4TB\n")
        try configure { $0 == "4TB" }
        try Files.replace(kept, "")
        try configure { $0 == "3TB" }
        try Files.replace(path, original)
        #expect(b.report.hasDrifted)
        try configure { $0 != "3TB" }
        #expect(try b.sql(DefaultSettings.memberSlotLimit).flatMap { UInt64($0) } ?? 0 > 0)
        b.settings = [
            PostgresSetting(name, "2TB"),
            PostgresSetting("wal_receiver_timeout", "2 min"),
        ]
        try configure { $0 == "2TB" }
        #expect(try b.sql(DefaultSettings.memberSlotLimit) == nil)
        #expect(try DefaultSettings(instance: b.postgres).streamTimeout == "2min")
        try b.sql("alter system set \(name) = '5TB'")
        try configure { $0 == "5TB" }
    }
}
