import Config
import Consensus
import Glibc
import Platform
import Supervision
import TestSupport
import Testing

@testable import Control
@testable import matriarch
@testable import matriarchd

@Suite struct DoctorTests {
    private func subjects(_ change: (inout HostDiagnostics) -> Void) -> [String] {
        var facts = HostDiagnostics()
        facts.disks = [.init(setting: "data_directory", path: "/x", freeBytes: 100 << 30)]
        change(&facts)
        return facts.findings.map { "\($0.subject) \($0.severity.rawValue)" }
    }

    @Test func anAnswerThatCantBeReadIsAFinding() {
        let findings = Doctor.findings(in: .init(silent: ["pg3"], unreadable: ["pg2"]))
        #expect(findings.map(\.node) == ["pg3", "pg2"] && findings.allSatisfy(\.needsOperator))
    }

    @Test func aClusterWithoutBackupsGetsANote() {
        var report = StatusReport(cluster: "main", node: "pg1")
        report.writable = true
        report.members = ["pg1", "pg2", "pg3"].map(healthy)
        let notes = report.findings.filter { $0.subject == "backup" }
        #expect(notes.map(\.severity) == [.note] && notes.first?.text.contains("no backups") == true)
    }

    @Test func aSubjectWithAWarningIsNotListedAsOK() {
        let findings = [
            DiagnosticFinding(.ok, "lease", "fine"), DiagnosticFinding(.ok, "disk", "fine"),
            .advice("lease", "slow", remedy: "look"),
        ]
        let view = DoctorView(findings: findings, screen: TerminalFormatter(hasColours: false, width: nil))
        #expect(view.text.contains("OK: disk\n"))
    }

    @Test func whatOfAMachineHurtsIsNamed() {
        #expect(subjects { _ in } == ["machine ok"])
        #expect(subjects { $0.disks[0].freeBytes = 1 << 30 } == ["disk warning"])
        #expect(subjects { $0.disks[0].freeBytes = 100 << 20 } == ["disk alarm"])
        #expect(subjects { $0.isClockSynchronized = false } == ["clock note"])
        #expect(subjects { $0.clockSource = "hpet" } == ["clock warning"])
        #expect(subjects { $0.memoryLimitBytes = 100 << 20 } == ["memory warning"])
        #expect(subjects { $0.sharedMemoryBytes = 1 << 20 } == ["memory warning"])
        #expect(subjects { $0.overcommit = 1 } == ["memory warning"])
        #expect(subjects { $0.openFiles = 1024 } == ["limits warning"])
        #expect(subjects { ($0.owner, $0.removesIPC) = (1001, true) } == ["limits alarm"])
        #expect(subjects { ($0.owner, $0.removesIPC) = (101, true) } == ["machine ok"])
    }

    @Test func thisMachineCanBeLookedAt() {
        let facts = HostDiagnostics(of: Configuration(machine: LocalMachine.facts))
        #expect(facts.overcommit != nil && facts.sharedMemoryBytes != nil)
    }

    @Test func aDiskOfItsOwnForTheLogIsLookedAtToo() throws {
        let directory = try TemporaryDirectory("facts")
        var configuration = Configuration(machine: LocalMachine.facts)
        (configuration.dataDirectory, configuration.stateDirectory) = (directory.path, directory.path)
        try Files.makeDirectory(directory.file("pg_wal"))
        let own = ["data_directory", "state_directory"]
        #expect(HostDiagnostics(of: configuration).disks.map(\.setting) == own)
        try #require(rmdir(directory.file("pg_wal")) == 0)
        try #require(symlink("/dev/shm", directory.file("pg_wal")) == 0)
        #expect(HostDiagnostics(of: configuration).disks.map(\.setting) == own + ["pg_wal"])
    }

    private func healthy(_ name: String) -> StatusReport.MemberStatus {
        StatusReport.MemberStatus(
            name: name, state: .started, role: .replica, region: "iad", voter: true, address: name,
            checks: .init(total: 3), reachable: true, createdSeconds: 1)
    }

    @Test func aStandbyThatCouldNotTakeOverIsNamedThoughAllItsChecksPass() {
        var report = StatusReport(cluster: "main", node: "pg1")
        report.writable = true
        report.members = ["pg1", "pg2", "pg3"].map(healthy)
        #expect(report.findingsBesideBackups.map(\.severity) == [.ok])
        let reason = "max_connections = 100 is below the primary's 150"
        report.members[1].reason = reason
        let findings = report.findingsBesideBackups
        #expect(findings.map(\.text) == [reason] && findings[0].needsOperator)
        #expect(findings.first?.node == "pg2" && findings.first?.remedy == "matriarch explain pg2")
    }

    @Test func aStandbyThatIsKeptBehindOnPurposeNeedsNoHands() {
        var report = StatusReport(cluster: "main", node: "pg1")
        report.writable = true
        report.members = ["pg1", "pg2", "pg3"].map(healthy)
        report.members[1].reason = "its replay is delayed (recovery_min_apply_delay = 1h)"
        report.members[1].reasonCode = .keptBehind
        report.members[1].lagBytes = 1 << 30
        #expect(report.findingsBesideBackups.map(\.severity) == [.note])
    }

    @Test func aCheckThatFailsIsNamed() {
        var report = StatusReport(cluster: "main", node: "pg1")
        report.writable = true
        report.members = ["pg1", "pg2", "pg3"].map(healthy)
        report.members[1].checks = .init(total: 3, failing: ["vm"])
        #expect(report.findingsBesideBackups.map(\.text) == ["check vm fails"])
        #expect(report.findingsBesideBackups.first?.remedy == "matriarch checks pg2")
    }

    /// The answer was a minute on its way back, which is nobody's wrong clock.
    @Test(arguments: [(Int64(30_000), "ahead of the clock of pg1"), (-30_000, "behind the clock of pg1")])
    func aClockThatIsOffIsNamed(_ offset: Int64, _ words: String) {
        var clock = ClockReading()
        clock.milliseconds += offset - 60_000
        let answers = PeerRequestDispatcher.Answers(all: [
            .init(member: "pg2", value: clock, arrivedAt: BootClock.now(), took: .seconds(120))
        ])
        let finding = Doctor.clockFindings(answers, beside: "pg1").first
        #expect(finding?.node == "pg2" && finding?.text.contains(words) == true)
    }

    @Test func differingVersionsAreNamed() {
        var report = StatusReport(cluster: "main", node: "pg1")
        report.writable = true
        report.members = ["pg1", "pg2", "pg3"].map(healthy)
        for index in 0..<3 { report.members[index].version = index == 1 ? "15.17" : "15.18" }
        #expect(report.findingsBesideBackups.map(\.subject) == ["versions"])
        #expect(
            report.findingsBesideBackups.first?.text
                == "the members run different versions of PostgreSQL: 15.17, "
                + "15.18")
    }

    @Test func everyFindingThatNeedsHandsSaysWhatToDo() {
        var report = StatusReport(cluster: "main", node: "pg1")
        (report.paused, report.writable) = (true, true)
        var line = StatusReport.MemberStatus(
            name: "pg2", state: .failed, role: .none, region: "iad", voter: true, address: "10.0.0.2",
            checks: .init(total: 3, failing: ["pg", "role"]), reachable: true, createdSeconds: 1)
        (line.lagBytes, line.pendingRestart, line.pendingSettings) = (1 << 30, true, ["max_connections"])
        line.unprotectedSlots = ["audit"]
        var gone = line
        (gone.name, gone.reachable) = ("pg3", false)
        report.members = [line, gone]
        let findings = report.findingsBesideBackups
        #expect(Set(findings.map(\.subject)) == ["cluster", "member", "settings"])
        #expect(findings.contains { ["state failed", "lag is 1 GB", "audit"].allSatisfy($0.text.contains) })
        for finding in findings where finding.needsOperator {
            #expect(finding.remedy?.isEmpty == false, "\(finding)")
        }
        #expect(findings.count { $0.node == "pg3" } == 1, "of who is away only that is known")
    }

    /// `explain` sends whoever has no cluster yet back to `doctor`.
    @Test func whoHasNoClusterIsNotSentInACircle() {
        var report = StatusReport(cluster: "main", node: "pg1")
        report.reason = "found 1 of the 3 founders"
        let findings = report.findingsBesideBackups
        #expect(findings.map(\.severity) == [.alarm])
        #expect(findings[0].text.contains("not in a cluster yet") && findings[0].text.contains("1 of the 3"))
        #expect(findings[0].remedy?.contains("explain") == false)
    }

    @Test func whoIsSetToAnotherPrimaryRegionIsNamedWithTheOneCommand() {
        var report = StatusReport(cluster: "main", node: "pg1")
        report.primaryRegion = "scl"
        report.members = ["pg1", "pg2", "pg3"].map { name in
            var line = StatusReport.MemberStatus(
                name: name, state: .started, role: .replica, region: "scl", voter: true, address: name,
                checks: .init(total: 3), reachable: true, createdSeconds: 1)
            line.wantedRegion = name == "pg2" ? nil : "ams"
            return line
        }
        let finding = report.findingsBesideBackups.first { $0.subject == "settings" }
        #expect(finding?.text.hasPrefix("primary_region = 'ams' on pg1, pg3 has no effect") == true)
        #expect(
            finding?.remedy == "to keep the current primary region, set primary_region = 'scl' on those "
                + "members. To move the primary to ams instead, run `matriarch region move ams`")
        let status = StatusView(report: report, screen: TerminalFormatter(hasColours: false, width: nil))
            .lines
        let text = status.joined(separator: " ")
        #expect(text.contains("primary_region = 'ams' on pg1, pg3 has no effect"))
    }

    @Test func theWorstComesFirst() {
        let findings = [
            DiagnosticFinding(.ok, "settings", "fine"),
            DiagnosticFinding(.note, "clock", "drifts", node: "pg1"),
            DiagnosticFinding(.alarm, "disk", "full", remedy: "make room", node: "pg2"),
        ]
        let text = DoctorView(findings: findings, screen: TerminalFormatter(hasColours: false, width: nil))
            .text
        #expect(
            text == """
                alarm    pg2, disk: full
                         → make room
                note     pg1, clock: drifts

                OK: settings
                1 problem needs attention

                """)
    }
}

extension StatusReport {
    fileprivate var findingsBesideBackups: [DiagnosticFinding] { findings.filter { $0.subject != "backup" } }
}
