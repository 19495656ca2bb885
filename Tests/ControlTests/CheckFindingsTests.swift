import Consensus
import Control
import Testing

@testable import Supervision
@testable import matriarchd

/// What `matriarch doctor` says of a health check that fails.
@Suite struct CheckFindingsTests {
    private let now = Instant(nanoseconds: 1_000_000_000)

    /// pg2 fails the check of its machine.
    private var status: StatusReport {
        var status = StatusReport(cluster: "main", node: "pg1")
        status.writable = true
        status.members = ["pg1", "pg2", "pg3"].map { name in
            StatusReport.Line(
                name: name, state: .started, role: .replica, region: "iad", voter: true, address: name,
                checks: .init(total: 3), reachable: true, createdSeconds: 1)
        }
        status.members[1].checks = .init(total: 3, failing: ["vm"])
        return status
    }

    private var found: [Finding] {
        var checks = Checks()
        checks.role = .replica
        checks.upstream = "10.0.0.1"
        let machine = [CheckLine("checkDisk", "2% free", isPassing: false), CheckLine("checkLoad", "low")]
        checks.sample = CheckSample(takenAt: now, machine: machine)
        return CheckFindings.of(checks, member: status.members[1], at: now)
    }

    @Test func theFailingLineReplacesTheNameOfTheCheck() {
        let all = CheckFindings.cluster(status, beside: found) + found
        #expect(all.map(\.text) == ["check vm fails: checkDisk: 2% free"])
        #expect(all.map(\.node) == ["pg2"] && all.map(\.severity) == [.warning])
    }

    @Test func aFailingCheckDoesNotHideThatBackupsAreInOrder() {
        var status = status
        var record = BackupRecord()
        record.newest = .init(label: "F", ended: 1)
        status.backup = BackupStatus(repository: "/backups", schedule: BackupSchedule())
        status.backup?.record = record
        #expect(CheckFindings.cluster(status, beside: found).map(\.subject) == ["backup"])
    }

    @Test func theCheckOfAMemberThatSendsNoLinesIsStillNamed() {
        let all = CheckFindings.cluster(status, beside: [])
        #expect(all == status.findings && all.map(\.node) == ["pg2"])
    }
}
