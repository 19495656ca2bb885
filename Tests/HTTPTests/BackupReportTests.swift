import Platform
import Testing

@testable import HTTP
@testable import Supervision

struct BackupReportTests {
    private func get(_ path: String, _ report: AgentStateSnapshot) throws -> String {
        let request = HTTPRequest(path: path, now: BootClock.now())
        return String(
            decoding: try #require(Endpoints.find(path)?.answer(report, request)).body, as: UTF8.self)
    }

    @Test("Each trouble with backups is a metric and a line of the page")
    func troubles() throws {
        let troubles: [(metric: String, cause: (inout StatusReport, String) -> Void)] = [
            ("archive_failing", { $0.archive?.failure = $1 }),
            ("archive_gap", { $0.backup?.record?.gap = $1 }),
            ("backup_failing", { $0.backup?.record?.failure = $1 }),
            ("backup_damaged", { $0.backup?.record?.damage = $1 }),
            ("backup_overdue", { $0.backup?.record?.overdue = $1 }),
            ("backup_verify_failed", { $0.backup?.verification?.failure = $1 }),
        ]
        var well = AgentStateSnapshot.healthy(.replica)
        #expect(try !get("/metrics", well).contains("matriarch_archive_gap{"))
        var (backup, record) = (
            BackupStatus(repository: "/b", schedule: BackupSchedule()), RepositorySummary()
        )
        record.newest = .init(label: "B", ended: 1_798_326_758)
        backup.record = record
        backup.verification = .init(ended: 1, member: "pg2", backup: "B", target: nil, failure: nil)
        (well.status.backup, well.status.archive) = (backup, ArchiveStatus(upTo: nil))
        #expect(try get("/ui", well).contains("2026-12-26T23:12:38 UTC"))
        #expect(try get("/metrics", well).contains("} 1798326758\n"))
        for (metric, cause) in troubles {
            var report = well
            cause(&report.status, "<b>why")
            let metrics = try get("/metrics", report)
            for other in troubles.map(\.metric) {
                let line = #"matriarch_\#(other){cluster="main",node="pg1"} \#(other == metric ? 1 : 0)"#
                #expect(metrics.contains(line))
            }
            #expect(try get("/ui", report).contains("&lt;b&gt;why"))
        }
    }
}
