import Supervision
import Testing

@testable import matriarch

/// `matriarch upgrade` in a standby cluster.
@Suite struct SourceUpgradeTests {
    @Test(arguments: [true, false]) func onlyACloneThatProgressesIsWaitedForWithoutEnd(_ progresses: Bool) {
        var line = StatusReport.MemberStatus(
            name: "pg1", state: .cloning, role: .none, region: "home", voter: true, address: "10.0.0.1",
            checks: .init(total: 3, failing: []), reachable: true, createdSeconds: 0)
        line.isProgressing = progresses ? true : nil
        var status = StatusReport(cluster: "main", node: "pg1")
        status.members = [line]
        #expect(UpgradeCommand.progressOfClones(in: status, to: 18) == (progresses ? .working : .opening))
    }
}
