import Consensus
import Supervision
import TestSupport
import Testing

@testable import Simulator

/// The leadership goes to another region and back (protocol: Region move).
@Suite(.tags(.longSweep)) struct RegionMoveTests {
    /// How far a move has come when something is lost.
    enum Phase: CaseIterable {
        case wished, copied, joint, moved, released

        func isReached(_ cluster: Cluster, from old: MemberID) -> Bool {
            guard let document = cluster.document(of: old) else { return false }
            switch self {
            case .wished: return document.switchover != nil
            case .copied: return document.switchover != nil && document.durability.isJoint
            case .joint: return document.voters.isJoint
            case .moved: return document.primaryRegion == "north"
            case .released: return !cluster.isPostgresAlive(old) && !cluster.leads(old)
            }
        }
    }

    enum Loss: CaseIterable { case primary, agentOfPrimary, target, link }

    private func whole(_ members: Int = 6, elsewhere: Int = 3, _ mode: SyncQuorum.Mode = .quorum) -> Cluster {
        let cluster = Cluster(members, lease: .seconds(2)) { options in
            (options.elsewhere, options.synchronousMode) = (elsewhere, mode)
        }
        #expect(cluster.run(within: .seconds(60)) { $0.isWhole } != nil, "\(cluster.complaint ?? "")")
        cluster.run(for: .seconds(3))
        return cluster
    }

    private func region(_ member: MemberID?, _ cluster: Cluster) -> String? {
        member.flatMap { cluster.document?.member($0)?.region }
    }

    private func isLed(_ cluster: Cluster, from region: String) -> Bool {
        guard let document = cluster.document, document.primaryRegion == region, document.loan == nil,
            document.switchover == nil, !document.durability.isJoint
        else { return false }
        let copies = document.durability.isQuorum ? document.durability.current.members : []
        let places = document.voters.current + copies
        return self.region(cluster.primary, cluster) == region
            && places.allSatisfy { document.member($0)?.region == region }
    }

    @Test(arguments: [SyncQuorum.Mode.off, .quorum, .quorumStrict])
    func theWholeLeadershipMovesThereAndBack(_ mode: SyncQuorum.Mode) throws {
        let cluster = whole(6, elsewhere: 3, mode)
        for region in ["north", "home", "north"] {
            cluster.forgetGaps()
            cluster.moveLeadership(to: region, at: "a")
            let done = cluster.run(within: .seconds(30)) { $0.isWhole && isLed($0, from: region) }
            #expect(done != nil, "\(cluster.complaint ?? "") \(cluster.traceTail)")
            #expect(cluster.document?.voters.current.count == 3)
            #expect(cluster.longestGap < .seconds(2), "\(cluster.longestGap)")
            // A member that has just started may not be asked to lead yet.
            cluster.run(for: .seconds(5))
        }
        #expect(cluster.lostWrites == 0)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    @Test func whatClientsDoNotWaitForComesAfterTheOpening() throws {
        let cluster = whole()
        let old = try #require(cluster.primary)
        let left = try #require(cluster.document?.voters.current.first { $0 != old })
        cluster.moveLeadership(to: "north", at: old)
        #expect(
            cluster.run(within: .seconds(30)) { $0.rule(left) == "give-way" } != nil, "\(cluster.traceTail)")
        let rule = cluster.document?.durability.current
        #expect(cluster.run(within: .seconds(30)) { $0.rule(left) != "give-way" } != nil)
        #expect(region(cluster.primary, cluster) == "north")
        #expect(cluster.document?.durability.current == rule)
    }

    /// A far region changes nothing at home, and a move across the world comes to its end.
    @Test(arguments: [(50, 5), (200, 5), (400, 5), (400, 2)] as [(Int64, Int64)])
    func theDistanceCostsOnlyTheMove(_ roundTrip: Int64, lease: Int64) throws {
        let cluster = Cluster(6, lease: .seconds(lease)) { options in
            (options.elsewhere, options.synchronousMode) = (3, .quorum)
            options.weather.distance = .milliseconds(roundTrip / 2)
        }
        #expect(cluster.run(within: .seconds(90)) { $0.isWhole } != nil, "\(cluster.complaint ?? "")")
        cluster.forgetGaps()
        let term = cluster.highestTerm
        cluster.run(for: .seconds(60))
        #expect(cluster.longestGap < .seconds(1), "\(cluster.longestGap)")
        #expect(cluster.highestTerm == term)
        cluster.moveLeadership(to: "north", at: "a")
        let done = cluster.run(within: .seconds(60)) { $0.isWhole && isLed($0, from: "north") }
        #expect(done != nil, "\(cluster.complaint ?? "") \(cluster.traceTail)")
        #expect(cluster.longestGap < .seconds(3), "\(cluster.longestGap)")
        #expect(cluster.lostWrites == 0)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    /// The leader's estimate of the round trip rises slowly, so it accepts the request.
    @Test func noVoteGoesOverALinkThatHasJustBecomeTooSlow() throws {
        let cluster = Cluster(6, lease: .seconds(1)) { options in
            (options.elsewhere, options.synchronousMode) = (3, .quorum)
            options.weather.distance = .milliseconds(25)
        }
        #expect(cluster.run(within: .seconds(90)) { $0.isWhole } != nil, "\(cluster.complaint ?? "")")
        let (primary, term) = (try #require(cluster.primary), cluster.highestTerm)
        cluster.world.network.weather.distance = .milliseconds(230)
        cluster.moveLeadership(to: "north", at: primary)
        #expect(cluster.run(within: .seconds(5)) { $0.document?.switchover != nil } != nil)
        cluster.run(for: .seconds(60))
        #expect(cluster.primary == primary && cluster.highestTerm == term, "\(cluster.traceTail)")
        #expect(cluster.document?.switchover == nil && cluster.document?.loan == nil)
        #expect(cluster.violation == nil)
    }

    @Test(arguments: [0.2, 0.8])
    func aFarRegionThatLosesMessagesCostsNothing(_ share: Double) throws {
        let cluster = whole()
        cluster.forgetGaps()
        let term = cluster.highestTerm
        cluster.world.network.farLoss = share
        cluster.run(for: .seconds(120))
        #expect(cluster.longestGap < .seconds(1) && cluster.highestTerm == term, "\(cluster.longestGap)")
        let old = try #require(cluster.primary)
        cluster.crash(old)
        #expect(cluster.run(within: .seconds(10)) { $0.primary != nil && $0.primary != old } != nil)
        #expect(cluster.lostWrites == 0 && cluster.violation == nil, "\(cluster.traceTail)")
    }

    @Test func aFarRegionThatIsDeadCostsNothing() throws {
        let cluster = whole()
        cluster.forgetGaps()
        for member in ["d", "e", "f"] as [MemberID] { cluster.crash(member) }
        cluster.run(for: .seconds(60))
        #expect(cluster.longestGap < .seconds(2), "\(cluster.longestGap)")
        let old = try #require(cluster.primary)
        let target: MemberID = old == "a" ? "b" : "a"
        cluster.switchover(to: target, at: old)
        #expect(cluster.run(within: .seconds(20)) { $0.primary == target } != nil, "\(cluster.traceTail)")
        cluster.run(for: .seconds(10))
        #expect(cluster.longestGap < .seconds(4), "\(cluster.longestGap)")
        #expect(cluster.lostWrites == 0)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    /// A switchover at home waits for standbys far behind no longer than for any that hangs.
    @Test func aFarRegionThatTakesLittleInHoldsNobodyUp() throws {
        let cluster = Cluster(6, lease: .seconds(2)) { options in
            (options.elsewhere, options.synchronousMode) = (3, .quorum)
            options.weather.distance = .milliseconds(200)
            options.replicationRate = 200_000
        }
        #expect(cluster.run(within: .seconds(90)) { $0.isWhole } != nil, "\(cluster.complaint ?? "")")
        cluster.world.clients.swell(for: .seconds(60), cluster.world)
        cluster.run(for: .seconds(30))
        cluster.forgetGaps()
        let old = try #require(cluster.primary)
        let target: MemberID = old == "a" ? "b" : "a"
        cluster.switchover(to: target, at: old)
        #expect(cluster.run(within: .seconds(30)) { $0.primary == target } != nil, "\(cluster.traceTail)")
        cluster.run(for: .seconds(10))
        #expect(cluster.longestGap < .seconds(8), "\(cluster.longestGap)")
        #expect(cluster.lostWrites == 0)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    /// With one data member there, no commit waits for a standby afterwards: the dry run says so.
    @Test(arguments: [1, 2])
    func aDryRunTellsWhetherCommitsWillWaitForACopy(_ elsewhere: Int) throws {
        let cluster = whole(3 + elsewhere, elsewhere: elsewhere)
        let wish = Command.switchover(target: nil, region: "north", dryRun: true, reason: "command")
        let primary = try #require(cluster.primary)
        var lines: [String] = []
        cluster.world.ask(wish, of: cluster.machine(primary)) { lines = $0.lines }
        cluster.run(for: .seconds(1))
        #expect(!lines.isEmpty, "\(cluster.traceTail)")
        let isWarned = lines.contains { $0.contains("commits will not wait for any standby") }
        #expect(isWarned == (elsewhere == 1), "\(lines)")
        #expect(lines.contains { $0.contains("will have fewer than three voters") }, "\(lines)")
    }

    @Test func aRegionThatIsTooFarForTheLeaseIsRefused() throws {
        let cluster = Cluster(6, lease: .seconds(1)) { options in
            (options.elsewhere, options.synchronousMode) = (3, .quorum)
            options.weather.distance = .milliseconds(200)
        }
        #expect(cluster.run(within: .seconds(90)) { $0.isWhole } != nil, "\(cluster.complaint ?? "")")
        cluster.moveLeadership(to: "north", at: "a")
        cluster.run(for: .seconds(1))
        #expect(
            cluster.traceTail.contains("refused the network round trip to region north takes 4"),
            "\(cluster.traceTail)")
        #expect(cluster.document?.switchover == nil)
    }

    @Test(arguments: Phase.allCases)
    func untilTheVotesGoAMoveCanBeCalledOff(_ phase: Phase) throws {
        let cluster = whole()
        let old = try #require(cluster.primary)
        cluster.moveLeadership(to: "north", at: old)
        #expect(cluster.run(within: .seconds(20)) { phase.isReached($0, from: old) } != nil)
        let isLate = ![.wished, .copied].contains(phase)
        // While a change is on its way it takes another try.
        for _ in 0..<100 where cluster.document?.switchover != nil {
            cluster.ask(.callOff, of: old)
            cluster.run(for: .milliseconds(5))
        }
        let isWell = cluster.run(within: .seconds(30)) {
            $0.isWhole && (isLed($0, from: "home") || isLate && isLed($0, from: "north"))
        }
        #expect(isWell != nil, "\(cluster.complaint ?? "") \(cluster.traceTail)")
        #expect(isLate || cluster.primary == old)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    // row 58
    @Test(arguments: ["home", "north"])
    func aLinkThatStaysBrokenWhileBothMustAgreeEndsByAWord(_ region: String) throws {
        let cluster = whole()
        let old = try #require(cluster.primary)
        cluster.moveLeadership(to: "north", target: "e", at: old)
        // Not only when it is committed: then the new set is on its way, and may arrive.
        let isProposed = cluster.run(within: .seconds(20)) {
            $0.machine(old).agent.durable.hard.accepted?.document.voters.isJoint == true
        }
        #expect(isProposed != nil)
        cluster.cutOff("north")
        cluster.run(for: .seconds(30))
        #expect(cluster.primary == nil, "\(cluster.traceTail)")
        cluster.forceQuorum(in: region, at: region == "home" ? old : "e")
        #expect(cluster.run(within: .seconds(60)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        cluster.heal()
        let isWell = cluster.run(within: .seconds(120)) { $0.isWhole && isLed($0, from: region) }
        #expect(isWell != nil, "\(cluster.complaint ?? "") \(cluster.traceTail)")
        #expect(cluster.lostWrites == 0 && cluster.violation == nil, "\(cluster.traceTail)")
    }

    /// Whatever is lost at whatever step: once it is back the leadership is whole, in one region, and
    /// nothing is lost.
    @Test(arguments: Phase.allCases, Loss.allCases)
    func aLossAtAnyStepLeavesTheLeadershipInOneRegion(_ phase: Phase, _ loss: Loss) throws {
        let cluster = whole()
        let old = try #require(cluster.primary)
        cluster.moveLeadership(to: "north", target: "e", at: old)
        #expect(cluster.run(within: .seconds(20)) { phase.isReached($0, from: old) } != nil)
        switch loss {
        case .primary: cluster.crash(old)
        case .agentOfPrimary: cluster.killAgent(old)
        case .target: cluster.crash("e")
        case .link: cluster.cutOff("north")
        }
        cluster.run(for: .seconds(10))
        // One voter of each region is left out at most: only a cut while both must agree stops everything.
        if loss != .link || phase != .joint {
            #expect(cluster.primary != nil, "\(cluster.complaint ?? "") \(cluster.traceTail)")
        }
        cluster.heal()
        cluster.boot(old)
        cluster.boot("e")
        if loss == .agentOfPrimary { cluster.startAgent(old) }
        let isWell = cluster.run(within: .seconds(60)) {
            $0.isWhole && (isLed($0, from: "north") || isLed($0, from: "home"))
        }
        #expect(isWell != nil, "\(cluster.complaint ?? "") \(cluster.traceTail)")
        #expect(cluster.lostWrites == 0)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }
}
