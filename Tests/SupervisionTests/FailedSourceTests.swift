import Consensus
import Testing

@testable import Supervision

/// The standby a can open a replication connection to the primary c, and none to the standby b.
@Suite struct FailedSourceTests {
    private func standby(hearing state: MemberState, _ role: MemberRole) throws -> Node {
        let stage = Stage()
        let members: [MemberID] = ["a", "b", "c"]
        stage.begin(as: "a", with: Founders.document(members.map(Founders.member)), armed: 1)
        var node = try #require(stage.node)
        var round = ReadinessReport(takenAt: stage.now + .milliseconds(1))
        round.failedSources = [FailedReplicationSource("b", error: "no answer in time")]
        round.workingSources = ["c"]
        node.readiness.reported(round)
        let report = MemberReport(
            dataState: .valid, state: state, role: role, streaming: false, frozenTerm: 0, agentVersion: "1")
        node.peers.heard(ReceivedMemberReport(member: "b", report: report, at: stage.now))
        return node
    }

    /// A failover freezes every standby before it chooses among them.
    @Test(arguments: [MemberState.started, .fenced])
    func theFailureCountsAgainstAStandbyThatRunsOrIsFrozen(_ state: MemberState) throws {
        #expect(try standby(hearing: state, .replica).ownReport().failedSources?.map(\.member) == ["b"])
    }

    @Test(arguments: [MemberState.stopped, .starting, .fenced])
    func itDoesNotCountWhileThatPostgresIsDown(_ state: MemberState) throws {
        #expect(try standby(hearing: state, .none).ownReport().failedSources == nil)
    }
}
