import Testing

@testable import Control
@testable import Supervision
@testable import matriarch

struct BackupViewTests {
    @Test("Doctor and status name each trouble, and have nothing against a cluster without backups")
    func troubles() {
        var report = StatusReport(cluster: "main", node: "pg1")
        #expect(report.backupFindings.isEmpty)
        report.backup = BackupStatus(repository: "/b", schedule: BackupSchedule())
        #expect(report.backupFindings.map(\.severity) == [.note])
        var record = RepositorySummary()
        record.newest = .init(label: "B", ended: 1_798_326_758)
        report.backup?.record = record
        #expect(report.backupFindings.map(\.severity) == [.ok])
        (record.gap, record.failure, record.overdue) = ("why 1", "why 2", "why 3")
        report.backup?.record = record
        report.backup?.verification = .init(
            ended: 1, member: "pg2", backup: "B", target: nil, failure: "why 4")
        report.archive = ArchiveStatus(upTo: nil, failure: "why 5")
        let lines = StatusView(report: report, screen: TerminalFormatter(hasColours: false, width: nil)).lines
        #expect(lines.contains("Backups go to /b; the latest backup finished at 2026-12-26T23:12:38Z"))
        for why in (1...5).map({ "why \($0)" }) {
            #expect(lines.contains { $0.hasSuffix(why) })
            #expect(report.findings.contains { $0.needsOperator && $0.text.contains(why) })
        }
    }
}
