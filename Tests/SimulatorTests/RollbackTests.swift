import Consensus
import Supervision
import Testing

@testable import Simulator

/// Disks that are put back to what they were before (protocol: Rolled back).
@Suite struct RollbackTests {
    /// Something that everybody writes down.
    private func moveOn(_ cluster: Cluster) throws {
        let old = try #require(cluster.primary)
        let next = try #require(cluster.world.machines.map(\.id).first { $0 != old })
        cluster.switchover(to: next, at: old)
        #expect(cluster.run(within: .seconds(30)) { $0.primary == next && $0.isWhole } != nil)
        // Everyone's report has reached the leader when it is asked again.
        cluster.run(for: .seconds(3))
    }

    @Test(arguments: Machine.Part.allCases)
    func aStandbyThatIsPutBackComesBackWithoutItsOldVoice(_ part: Machine.Part) throws {
        let cluster = wholeCluster(3)
        let victim = try #require(cluster.world.machines.map(\.id).last { $0 != cluster.primary })
        let before = try #require(cluster.document?.member(victim)?.instance)
        let copy = cluster.machine(victim).diskCopy
        try moveOn(cluster)
        try moveOn(cluster)
        cluster.crash(victim)
        cluster.putBack(victim, to: copy, part)
        cluster.boot(victim)
        expectWhole(cluster, within: .seconds(60))
        let after = try #require(cluster.document?.member(victim)?.instance)
        #expect((after == before) == (part == .data))
        #expect(cluster.document?.voters.contains(victim) == true)
    }

    // row 27
    @Test(arguments: Machine.Part.allCases)
    func aPrimaryThatIsPutBackCostsNothingThatTheOthersHave(_ part: Machine.Part) throws {
        let cluster = wholeCluster(3)
        let victim = try #require(cluster.primary)
        let copy = cluster.machine(victim).diskCopy
        try moveOn(cluster)
        cluster.switchover(to: victim, at: try #require(cluster.primary))
        #expect(cluster.run(within: .seconds(30)) { $0.primary == victim && $0.isWhole } != nil)
        cluster.run(for: .seconds(20))
        cluster.crash(victim)
        cluster.putBack(victim, to: copy, part)
        cluster.boot(victim)
        expectWhole(cluster, within: .seconds(60))
    }

    /// Looked at from outside it is a crash: started as primary it would write over what the others have.
    @Test func aLastPrimaryWithAnOlderDirectoryDoesNotWriteWhereTheOthersAreAlready() throws {
        let cluster = wholeCluster(3)
        let victim = try #require(cluster.primary)
        let others = cluster.world.machines.map(\.id).filter { $0 != victim }
        cluster.run(for: .seconds(5))
        let copy = cluster.machine(victim).diskCopy
        cluster.run(for: .seconds(30))
        for member in [victim] + others { cluster.crash(member) }
        cluster.putBack(victim, to: copy, .data)
        // It alone may lead first: the others come up later by less than their boot wait.
        cluster.boot(victim)
        cluster.run(for: .seconds(3))
        for member in others { cluster.boot(member) }
        expectWhole(cluster, within: .seconds(90))
        #expect(cluster.lostWrites == 0)
    }

    /// By its own state it needs nobody's vote: the others must have been heard before it leads.
    @Test(arguments: [Machine.Part.everything, .state])
    func whoIsPutBackToWhenItAloneVotedIsToldBeforeItLeads(_ part: Machine.Part) throws {
        let cluster = wholeCluster(3)
        let victim = try #require(cluster.primary)
        let other = try #require(cluster.world.machines.map(\.id).first { $0 != victim })
        cluster.ask(.demoteVoter(other), of: victim)
        #expect(cluster.run(within: .seconds(20)) { $0.document?.voters == Voters([victim]) } != nil)
        cluster.run(for: .seconds(2))
        let copy = cluster.machine(victim).diskCopy
        cluster.ask(.promoteVoter(other), of: victim)
        #expect(cluster.run(within: .seconds(20)) { $0.document?.voters.current.count == 3 } != nil)
        cluster.run(for: .seconds(2))
        cluster.switchover(to: other, at: victim)
        #expect(cluster.run(within: .seconds(30)) { $0.primary == other && $0.isWhole } != nil)
        cluster.run(for: .seconds(3))
        cluster.crash(victim)
        cluster.putBack(victim, to: copy, part)
        cluster.boot(victim)
        let ledAgain = cluster.run(within: .seconds(30)) { $0.leads(victim) || $0.primary != other }
        #expect(ledAgain == nil)
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.document?.member(victim)?.instance != copy.state.instance)
    }

    // row 28
    @Test func withoutALeaderToTakeItInAMemberThatWasPutBackWaits() throws {
        let cluster = wholeCluster(3)
        let victim = try #require(cluster.world.machines.map(\.id).last { $0 != cluster.primary })
        let copy = cluster.machine(victim).diskCopy
        try moveOn(cluster)
        let primary = try #require(cluster.primary)
        let witness = try #require(cluster.world.machines.map(\.id).first { $0 != primary && $0 != victim })
        cluster.run(for: .seconds(2))
        for member in [victim, primary] { cluster.crash(member) }
        cluster.putBack(victim, to: copy, .state)
        cluster.boot(victim)
        cluster.run(for: .seconds(60))
        #expect(cluster.rule(victim) == "rolled-back")
        #expect(!cluster.leads(witness) && cluster.primary == nil)
        cluster.boot(primary)
        expectWhole(cluster, within: .seconds(60))
    }
}
