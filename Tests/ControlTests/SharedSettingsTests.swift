import Config
import Consensus
import Supervision
import TestSupport
import Testing

@testable import Control
@testable import matriarchd

struct SharedSettingsTests {
    @Test func theTableAndTheEnumNameTheSameSharedSettings() {
        #expect(Set(Setting.shared.map(\.key)) == Set(SharedSetting.allCases.map(\.key)))
    }

    @Test func theAgentsOwnAndThoseOfPostgresAreToldApart() throws {
        let change = try SettingsChange(setting: [
            "Work_Mem =64MB ", "lease_duration=2s", "synchronous_mode=quorum_strict",
            "maximum_lag_on_failover=1GB", "auto_explain.log_min_duration=-1", "search_path=a, b=c",
        ])
        #expect(change.leaseMilliseconds == 2000)
        #expect(change.mode == .quorumStrict)
        #expect(change.maximumLagOnFailover == 1 << 30)
        #expect(
            change.set == [
                PostgresSetting("work_mem", "64MB "), PostgresSetting("auto_explain.log_min_duration", "-1"),
                PostgresSetting("search_path", "a, b=c"),
            ])
        #expect(change.reset.isEmpty)
    }

    @Test func whatIsResetGoesToTheDefaultOrToEachMembersOwn() throws {
        let change = try SettingsChange(setting: [], resetting: ["lease_duration", "work_mem"])
        #expect(change.leaseMilliseconds == 5000)
        #expect(change.mode == nil)
        #expect(change.reset == ["work_mem"])
    }

    @Test(arguments: [
        ("work_mem", "'work_mem' is not KEY=VALUE, such as work_mem=64MB"),
        ("=1", "'=1' is not KEY=VALUE, such as work_mem=64MB"),
        ("work mem=1", "'work mem' is not a valid setting name"),
        ("app.tenant.id=1", "'app.tenant.id' is not a valid setting name"),
        // Lines of a file that was written on Windows.
        ("work_mem=1MB\r\njit=off", "work_mem: the value has a line break"),
        ("lease_duration=5", "lease_duration = '5': the value has no unit"),
        ("lease_duration=0s", "lease_duration = '0s': "),
        ("primary_region=ams", "primary_region: to change this setting, run `matriarch region move REGION`"),
        (
            "operator_role=me",
            "operator_role: this setting can't be changed after the cluster has been created"
        ),
        (
            "node_name=pg9",
            "node_name: this is set for each node, not for the cluster: set it in "
                + "/etc/matriarch/matriarch.conf on the node"
        ),
    ])
    func whatMakesNoSenseIsRefusedInWords(word: String, complaint: String) {
        do throws(SettingsRefusal) {
            _ = try SettingsChange(setting: [word])
            Issue.record("\(word) is accepted")
        } catch {
            #expect("\(error)".hasPrefix(complaint), "\(error)")
            #expect((error.exitCode == .usage) == complaint.contains("KEY=VALUE"))
        }
    }

    @Test func whoMayOnlyLookSeesNoSecretOfAnApplication() {
        for key in [
            "app.key", "archive_command", "restore_command", "archive_cleanup_command",
            "recovery_end_command",
            "ssl_passphrase_command", "primary_conninfo",
        ] {
            #expect(ConfigShowRow(key: key, value: "s3cret").forEverybody.value == "(hidden)")
        }
        #expect(ConfigShowRow(key: "work_mem", value: "8MB").forEverybody.value == "8MB")
    }

    @Test func nothingIsGivenTwice() {
        #expect(throws: SettingsRefusal(description: "work_mem is given twice")) {
            try SettingsChange(setting: ["work_mem=1MB", "WORK_MEM=2MB"])
        }
        #expect(throws: SettingsRefusal(description: "lease_duration is given twice")) {
            try SettingsChange(setting: ["lease_duration=2s", "lease_duration=3s"])
        }
    }
}
