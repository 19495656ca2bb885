import Consensus
import Supervision
import Testing

@testable import Simulator

/// The role goes to a member that has no vote (protocol: Switchover to a member without a vote).
@Suite struct VoteLoanTests {
    /// How far the switchover has come when its target is lost.
    enum Phase: CaseIterable {
        case wished, joint, lent, closed, released

        func isReached(_ cluster: Cluster, from old: MemberID, to target: MemberID) -> Bool {
            guard let document = cluster.document(of: old) else { return false }
            switch self {
            case .wished: return document.switchover != nil
            case .joint: return document.voters.isJoint
            case .lent: return document.loan != nil && !document.voters.isJoint
            case .closed: return !cluster.isPostgresAlive(old)
            case .released: return !cluster.isPostgresAlive(old) && !cluster.leads(old)
            }
        }
    }

    private func whole(_ members: Int, _ mode: SyncQuorum.Mode = .off) -> Cluster {
        let cluster = Cluster(members, lease: .seconds(2)) { $0.synchronousMode = mode }
        #expect(cluster.run(within: .seconds(60)) { $0.isWhole } != nil, "\(cluster.complaint ?? "")")
        cluster.run(for: .seconds(3))
        return cluster
    }

    private func voters(_ cluster: Cluster) -> [MemberID] { cluster.document?.voters.current ?? [] }

    private func spare(_ cluster: Cluster) -> MemberID? {
        cluster.document?.members.map(\.id).first { !voters(cluster).contains($0) }
    }

    @Test(arguments: [2, 4])
    func theSpareTakesTheRoleAndAVoteWithNothingLost(_ members: Int) throws {
        let cluster = whole(members)
        let old = try #require(cluster.primary)
        let target = try #require(spare(cluster))
        let before = voters(cluster)
        cluster.switchover(to: target, at: target)
        let done = cluster.run(within: .seconds(20)) {
            $0.primary == target && $0.isWhole && $0.document?.loan == nil
        }
        #expect(done != nil, "\(cluster.complaint ?? "") \(cluster.traceTail)")
        #expect(voters(cluster).contains(target) && voters(cluster).count == before.count)
        #expect(members == 2 || voters(cluster).contains(old))
        #expect(cluster.lostWrites == 0)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    @Test func whoHadItsVoteTakenVotesOnlyWhileItIsPrimary() throws {
        let cluster = whole(4)
        let old = try #require(cluster.primary)
        let demoted = try #require(voters(cluster).last { $0 != old })
        cluster.ask(.demoteVoter(demoted), of: old)
        #expect(cluster.run(within: .seconds(20)) { !voters($0).contains(demoted) && $0.isWhole } != nil)
        cluster.switchover(to: demoted, at: old)
        #expect(cluster.run(within: .seconds(20)) { $0.primary == demoted && $0.isWhole } != nil)
        cluster.run(for: .seconds(5))
        #expect(voters(cluster).contains(demoted) && voters(cluster).count == 3)
        cluster.switchover(to: old, at: old)
        let back = cluster.run(within: .seconds(30)) {
            $0.primary == old && $0.isWhole && !voters($0).contains(demoted) && voters($0).count == 3
        }
        #expect(back != nil, "\(cluster.complaint ?? "") \(voters(cluster)) \(cluster.traceTail)")
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    /// With a spare, three are left who vote as before, whenever it happens.
    @Test(arguments: Phase.allCases)
    func aSpareThatDiesGivesTheVoteBackAndTheOthersGoOn(_ phase: Phase) throws {
        let cluster = whole(4)
        let old = try #require(cluster.primary)
        let target = try #require(spare(cluster))
        let before = voters(cluster)
        cluster.switchover(to: target, at: old)
        #expect(cluster.run(within: .seconds(20)) { phase.isReached($0, from: old, to: target) } != nil)
        cluster.crash(target)
        let goesOn = cluster.run(within: .seconds(40)) {
            $0.primary != nil && voters($0) == before && $0.document?.loan == nil && $0.isWhole
        }
        #expect(goesOn != nil, "\(cluster.complaint ?? "") \(voters(cluster)) \(cluster.traceTail)")
        cluster.boot(target)
        #expect(cluster.run(within: .seconds(60)) { $0.isWhole && $0.follows(target) } != nil)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    /// Of two the one that was to take over is needed from the joint set on: it is waited for.
    @Test(arguments: Phase.allCases)
    func ofTwoTheTargetIsWaitedFor(_ phase: Phase) throws {
        let cluster = whole(2)
        let old = try #require(cluster.primary)
        let target = try #require(spare(cluster))
        cluster.switchover(to: target, at: old)
        #expect(cluster.run(within: .seconds(20)) { phase.isReached($0, from: old, to: target) } != nil)
        cluster.crash(target)
        cluster.run(for: .seconds(20))
        if cluster.primary == nil {
            #expect(cluster.reason(old)?.contains("quorum force") == true, "\(cluster.reason(old) ?? "")")
        } else {
            #expect(phase == .wished && cluster.primary == old && voters(cluster) == [old])
        }
        cluster.boot(target)
        let isWell = cluster.run(within: .seconds(60)) {
            $0.isWhole && $0.document?.loan == nil && voters($0).count == 1
        }
        #expect(isWell != nil, "\(cluster.complaint ?? "") \(cluster.traceTail)")
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    /// A planned stop leaves the other with the role and the only vote, so it writes on alone.
    @Test(arguments: [SyncQuorum.Mode.off, .quorum])
    func ofTwoTheOtherTakesOverFromAPrimaryThatIsStopped(_ mode: SyncQuorum.Mode) throws {
        let cluster = whole(2, mode)
        let isCounted = cluster.run(within: .seconds(20)) {
            mode == .off || $0.document?.durability.current.members.count == 2
        }
        #expect(isCounted != nil, "\(cluster.traceTail)")
        let old = try #require(cluster.primary)
        let other = try #require(spare(cluster))
        cluster.ask(.stop, of: old)
        #expect(cluster.run(within: .seconds(20)) { $0.primary == other } != nil, "\(cluster.traceTail)")
        cluster.run(for: .seconds(10))
        let before = cluster.acknowledgedWrites
        cluster.run(for: .seconds(10))
        #expect(cluster.primary == other && voters(cluster) == [other])
        #expect(cluster.acknowledgedWrites > before, "\(cluster.traceTail)")
        cluster.startAgent(old)
        let isWell = cluster.run(within: .seconds(60)) {
            $0.isWhole && $0.follows(old) && $0.document?.loan == nil
        }
        #expect(isWell != nil, "\(cluster.complaint ?? "") \(cluster.traceTail)")
        #expect(cluster.lostWrites == 0)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    @Test func aSwitchoverThatNamesNobodyTakesTheOtherOfTwo() throws {
        let cluster = whole(2)
        let old = try #require(cluster.primary)
        let other = try #require(spare(cluster))
        cluster.ask(.signalSwitchover, of: old)
        let isThere = cluster.run(within: .seconds(20)) {
            $0.primary == other && $0.isWhole && $0.document?.loan == nil
        }
        #expect(isThere != nil, "\(cluster.traceTail)")
        cluster.run(for: .seconds(3))
        cluster.switchover(to: nil, at: old)
        let isBack = cluster.run(within: .seconds(20)) { $0.primary == old && $0.isWhole }
        #expect(isBack != nil, "\(cluster.traceTail)")
        #expect(cluster.lostWrites == 0)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    /// However far the switchover is when the other is stopped, too: when both are back nothing is missing.
    @Test(arguments: [0, 150, 400, 1500] as [Int64])
    func twoThatAreStoppedAtOnceComeBackWhole(_ milliseconds: Int64) throws {
        let cluster = whole(2)
        let old = try #require(cluster.primary)
        let other = try #require(spare(cluster))
        cluster.ask(.stop, of: old)
        cluster.run(for: .milliseconds(milliseconds))
        cluster.ask(.stop, of: other)
        let isDown = cluster.run(within: .seconds(60)) {
            !$0.isPostgresAlive(old) && !$0.isPostgresAlive(other)
        }
        #expect(isDown != nil, "\(cluster.traceTail)")
        cluster.run(for: .seconds(10))
        cluster.startAgent(old)
        cluster.startAgent(other)
        let isWell = cluster.run(within: .seconds(90)) { $0.isWhole }
        #expect(isWell != nil, "\(cluster.complaint ?? "") \(cluster.traceTail)")
        #expect(cluster.lostWrites == 0)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    /// The old primary dies instead: the voters of the moment decide, and the vote goes where it belongs.
    @Test(arguments: Phase.allCases.dropLast())
    func whoeverFollowsAPrimaryThatDiesPutsTheVotesRight(_ phase: Phase) throws {
        let cluster = whole(4)
        let old = try #require(cluster.primary)
        let target = try #require(spare(cluster))
        cluster.switchover(to: target, at: old)
        #expect(cluster.run(within: .seconds(20)) { phase.isReached($0, from: old, to: target) } != nil)
        cluster.crash(old)
        let goesOn = cluster.run(within: .seconds(40)) {
            $0.primary != nil && $0.document?.loan == nil && $0.isWhole
        }
        #expect(goesOn != nil, "\(cluster.complaint ?? "") \(voters(cluster)) \(cluster.traceTail)")
        let primary = try #require(cluster.primary)
        #expect(voters(cluster).count == 3 && voters(cluster).contains(primary))
        cluster.boot(old)
        #expect(cluster.run(within: .seconds(60)) { $0.isWhole && $0.follows(old) } != nil)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }
}
