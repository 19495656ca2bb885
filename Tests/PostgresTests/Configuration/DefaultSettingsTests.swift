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
        try configure { $0?.hasSuffix("GB") == true }
        b.settings = [
            PostgresSetting(name, "-1"),
            PostgresSetting("wal_receiver_timeout", "2 min"),
        ]
        try configure { $0 == "-1" }
        #expect(try DefaultSettings(instance: b.postgres).streamTimeout == "2min")
        try b.sql("alter system set \(name) = '5TB'")
        try configure { $0 == "5TB" }
    }
}
