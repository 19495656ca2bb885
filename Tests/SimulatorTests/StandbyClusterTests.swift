import Consensus
import Simulator
import Supervision
import TestSupport
import Testing

/// A cluster that follows a primary elsewhere (protocol: Standby clusters).
@Suite struct StandbyClusterTests {
    private static let members: [MemberID] = ["a", "b", "c"]

    enum Loss: CaseIterable {
        case machine, agent, postmaster, guardian, network

        func strike(_ member: MemberID, in cluster: Cluster) {
            switch self {
            case .machine: cluster.crash(member)
            case .agent: cluster.killAgent(member)
            case .postmaster: cluster.killPostmaster(member)
            case .guardian: cluster.killGuard(member)
            case .network: cluster.isolate(member)
            }
        }

        func repair(_ member: MemberID, in cluster: Cluster) {
            switch self {
            case .machine: cluster.boot(member)
            case .agent: cluster.startAgent(member)
            case .network: cluster.heal()
            case .postmaster, .guardian: break
            }
        }
    }

    private func created(seed: UInt64 = 1) -> Cluster {
        Cluster(3, seed: seed) { ($0.hasSource, $0.synchronousMode) = (true, .automatic) }
    }

    /// - Returns: the leader.
    @discardableResult
    private func following(_ cluster: Cluster, at place: SourceLocation = #_sourceLocation) throws -> MemberID
    {
        cluster.run(within: .seconds(120)) { $0.head != nil && $0.document?.voters.current.count == 3 }
        cluster.run(for: .seconds(3))
        #expect(cluster.violation == nil, sourceLocation: place)
        return try #require(cluster.head, "\(cluster.traceTail)", sourceLocation: place)
    }

    private func shutSourceDown(_ cluster: Cluster) {
        cluster.stopSource()
        cluster.run(for: .seconds(2))
    }

    /// What a refusal tells the operator to do.
    private func repeatShutdown(_ cluster: Cluster) throws {
        cluster.startSource()
        try following(cluster)
        shutSourceDown(cluster)
    }

    private func expectPromoted(_ cluster: Cluster, at place: SourceLocation = #_sourceLocation) {
        expectWhole(cluster, within: .seconds(120), sourceLocation: place)
        #expect(cluster.document?.source == nil && cluster.lostWrites == 0, sourceLocation: place)
        #expect(Self.members.allSatisfy(cluster.hasAllOfSource), sourceLocation: place)
    }

    @Test func itIsPromotedOnlyAfterACleanShutdownOfTheSource() throws {
        let cluster = created()
        let head = try following(cluster)
        #expect(cluster.promoteCluster(at: head)?.reason?.contains("still accepts writes") == true)
        cluster.killSource()
        cluster.run(for: .seconds(30))
        #expect(cluster.promoteCluster(at: head)?.reason?.contains("may be missing") == true)
        #expect(cluster.primary == nil)
        cluster.startSource()
        try following(cluster)
        shutSourceDown(cluster)
        cluster.isolate("source")
        #expect(cluster.promoteCluster(at: head)?.reason?.contains("may still accept writes") == true)
        cluster.heal()
        #expect(cluster.promoteCluster(at: head)?.reason?.contains("was started again after") == true)
        try repeatShutdown(cluster)
        #expect(cluster.promoteCluster(at: head == "a" ? "b" : "a")?.verdict == .accepted)
        expectPromoted(cluster)
        #expect(cluster.acknowledgedWrites > 10 && cluster.clones == 3)
    }

    @Test(arguments: [nil, .machine, .agent, .network] as [Loss?], [100, 8000])
    func anOldShutdownIsNotTakenForTheLast(_ loss: Loss?, _ milliseconds: Int) throws {
        let cluster = created()
        let head = try following(cluster)
        shutSourceDown(cluster)
        loss?.strike(head, in: cluster)
        cluster.isolate("source")
        cluster.startSource()
        cluster.run(for: .milliseconds(milliseconds))
        cluster.stopSource()
        cluster.run(within: .seconds(5)) { !$0.isPostgresAlive("source") }
        cluster.heal()
        loss?.repair(head, in: cluster)
        cluster.run(for: .seconds(30))
        try #require(!Self.members.contains(where: cluster.hasAllOfSource))
        #expect(cluster.promoteCluster(at: head)?.reason?.contains("was started again after") == true)
        try repeatShutdown(cluster)
        cluster.run(for: .seconds(60))
        #expect(cluster.promoteCluster(at: head)?.verdict == .accepted)
        expectPromoted(cluster)
    }

    @Test(arguments: [Loss.machine, .agent])
    func aLeaderThatHasNotSeenTheShutdownNeedsForce(_ loss: Loss) throws {
        let cluster = created()
        let head = try following(cluster)
        shutSourceDown(cluster)
        loss.strike(head, in: cluster)
        loss.repair(head, in: cluster)
        cluster.run(for: .seconds(30))
        #expect(cluster.promoteCluster(at: head)?.reason?.contains("current leader did not see") == true)
        #expect(cluster.promoteCluster(force: true, at: head)?.verdict == .accepted)
        expectPromoted(cluster)
    }

    private func reboot(_ cluster: Cluster, source: String?, on members: [MemberID]) {
        Self.members.forEach(cluster.crash)
        for member in members { cluster.setSource(source, on: member) }
        Self.members.forEach(cluster.boot)
    }

    private func restartAgent(of member: MemberID, source: String?, in cluster: Cluster) {
        cluster.killAgent(member)
        cluster.setSource(source, on: member)
        cluster.startAgent(member)
    }

    private func expectClosed(_ cluster: Cluster, at place: SourceLocation = #_sourceLocation) {
        let opened = cluster.run(within: .seconds(60)) { $0.primary != nil }
        #expect(opened == nil && cluster.violation == nil, sourceLocation: place)
        for member in Self.members {
            let reason = cluster.explanation(by: member)?.blockages.first?.reason
            #expect(reason?.contains("standby_source is set") == true, sourceLocation: place)
        }
    }

    @Test(arguments: [["a", "b", "c"], ["a"], ["b"], ["c"]] as [[MemberID]])
    func aFirstSiteThatIsGivenASourceStaysClosed(_ given: [MemberID]) {
        let cluster = Cluster(3, seed: 1) { $0.synchronousMode = .automatic }
        expectWhole(cluster, within: .seconds(120))
        reboot(cluster, source: "second.herd", on: given)
        expectClosed(cluster)
        for member in given { restartAgent(of: member, source: nil, in: cluster) }
        expectWhole(cluster, within: .seconds(120))
        #expect(cluster.lostWrites == 0)
    }

    @Test func aRunningPrimaryStopsOnlyForItsOwnSetting() throws {
        let cluster = Cluster(3, seed: 1) { $0.synchronousMode = .automatic }
        expectWhole(cluster, within: .seconds(120))
        cluster.run(for: .seconds(20))
        let primary = try #require(cluster.primary)
        let others = Self.members.filter { $0 != primary }
        restartAgent(of: others[0], source: "second.herd", in: cluster)
        cluster.run(for: .seconds(10))
        cluster.switchover(to: others[1], at: primary)
        cluster.run(for: .seconds(10))
        restartAgent(of: primary, source: nil, in: cluster)
        cluster.run(for: .seconds(20))
        #expect(cluster.primary == primary)
        restartAgent(of: primary, source: "second.herd", in: cluster)
        cluster.run(for: .seconds(10))
        expectClosed(cluster)
    }

    @Test func aPromotedClusterOpensOnlyWithItsOldSource() throws {
        let cluster = created()
        let head = try following(cluster)
        shutSourceDown(cluster)
        #expect(cluster.promoteCluster(at: head)?.verdict == .accepted)
        expectPromoted(cluster)
        reboot(cluster, source: "third.herd", on: Self.members)
        expectClosed(cluster)
        reboot(cluster, source: "source.herd", on: Self.members)
        expectPromoted(cluster)
    }

    @Test func forceGivesUpALostSource() throws {
        let cluster = created()
        let head = try following(cluster)
        cluster.crash("source")
        let answer = cluster.promoteCluster(force: true, at: head)
        #expect(answer?.verdict == .accepted && answer?.lines.first?.hasPrefix("warning: ") == true)
        expectWhole(cluster, within: .seconds(60))
    }

    @Test(arguments: [200, 1500, 3000], [false, true])
    func aSourceThatIsLostRightAfterItsFailoverCanBeLeft(_ milliseconds: Int, _ losesLeader: Bool) throws {
        let cluster = created()
        let head = try following(cluster)
        let others = Self.members.filter { $0 != head }
        if losesLeader { others.forEach { cluster.hangStorage($0) } }
        cluster.failOverSource()
        cluster.run(for: .milliseconds(milliseconds))
        cluster.crash("source")
        if losesLeader { cluster.crash(head) }
        others.forEach { cluster.hangStorage($0, false) }
        cluster.run(for: .seconds(20))
        #expect(cluster.promoteCluster(force: true, at: others[0])?.verdict == .accepted)
        #expect(cluster.run(within: .seconds(60)) { $0.primary != nil } != nil)
        if losesLeader { cluster.boot(head) }
        expectWhole(cluster, within: .seconds(120))
        #expect(cluster.timeline(head) > 2)
    }

    @Test(arguments: [0, 600] as [UInt64])
    func itFollowsTheFailoversOfTheSource(_ lost: UInt64) throws {
        let cluster = created()
        try following(cluster)
        for timeline in 2...3 as ClosedRange<Timeline> {
            cluster.failOverSource(losing: lost)
            cluster.run(within: .seconds(120)) { c in Self.members.allSatisfy { c.timeline($0) == timeline } }
            try following(cluster)
            #expect(Self.members.allSatisfy { cluster.timeline($0) == timeline }, "\(cluster.traceTail)")
        }
        #expect((cluster.clones == 3) == (lost == 0))
        let head = try following(cluster)
        shutSourceDown(cluster)
        #expect(cluster.promoteCluster(at: head)?.verdict == .accepted)
        expectWhole(cluster, within: .seconds(60))
        #expect(Self.members.allSatisfy { cluster.timeline($0) == 14 && cluster.hasAllOfSource($0) })
    }

    @Test(arguments: Loss.allCases)
    func aLostLeaderIsReplaced(_ loss: Loss) throws {
        let cluster = created()
        let head = try following(cluster)
        loss.strike(head, in: cluster)
        cluster.run(for: .seconds(20))
        let streams = Self.members.contains { cluster.leads($0) && cluster.source(of: $0) == "source" }
        #expect(streams && cluster.primary == nil, "\(cluster.traceTail)")
        loss.repair(head, in: cluster)
        try following(cluster)
        #expect(cluster.clones == 3)
    }

    @Test(.tags(.longSweep, .sites), arguments: Loss.allCases, [0, 700, 2000, 3000, 5000])
    func itsCreationSurvivesALoss(_ loss: Loss, _ milliseconds: Int) throws {
        let cluster = created(seed: UInt64(milliseconds))
        cluster.run(within: .seconds(60)) { Self.members.contains(where: $0.leads) }
        let leader = try #require(Self.members.first(where: cluster.leads))
        cluster.run(for: .milliseconds(milliseconds))
        loss.strike(leader, in: cluster)
        cluster.run(for: .seconds(15))
        loss.repair(leader, in: cluster)
        try following(cluster)
    }

    @Test(.tags(.longSweep, .sites), arguments: Loss.allCases, [0, 10, 30, 80, 150, 300])
    func itsPromotionSurvivesALoss(_ loss: Loss, _ milliseconds: Int) throws {
        for strikesLeader in [true, false] {
            let cluster = created(seed: UInt64(milliseconds))
            let head = try following(cluster)
            let victim = strikesLeader ? head : head == "a" ? "b" : "a"
            shutSourceDown(cluster)
            #expect(cluster.promoteCluster(at: head)?.verdict == .accepted)
            cluster.run(for: .milliseconds(milliseconds))
            loss.strike(victim, in: cluster)
            cluster.run(for: .seconds(20))
            loss.repair(victim, in: cluster)
            // The loss may have come before the commit.
            if cluster.document?.followsSource == true {
                cluster.run(for: .seconds(20))
                try repeatShutdown(cluster)
                #expect(cluster.promoteCluster(at: head)?.verdict == .accepted)
            }
            expectPromoted(cluster)
        }
    }

    @Test(.tags(.longSweep, .sites), arguments: 1...20 as ClosedRange<UInt64>)
    func itSurvivesRandomLossesOnBothSides(_ seed: UInt64) throws {
        let cluster = created(seed: seed)
        var random = SeededRandom(seed: seed)
        for _ in 1...6 {
            let loss = try #require(Loss.allCases.randomElement(using: &random))
            let victims = Self.members.shuffled(using: &random).prefix(random.chance(0.3) ? 2 : 1)
            victims.forEach { loss.strike($0, in: cluster) }
            cluster.run(for: random.duration(upTo: .seconds(8)))
            if random.chance(0.5) { cluster.failOverSource(losing: random.chance(0.5) ? 0 : 300) }
            cluster.run(for: random.duration(upTo: .seconds(8)))
            victims.forEach { loss.repair($0, in: cluster) }
            cluster.run(for: random.duration(upTo: .seconds(12)))
        }
        cluster.run(for: .seconds(60))
        let head = try following(cluster)
        shutSourceDown(cluster)
        #expect(cluster.promoteCluster(at: head)?.verdict == .accepted)
        expectWhole(cluster, within: .seconds(120))
        #expect(Self.members.allSatisfy(cluster.hasAllOfSource))
    }

    @Test(.tags(.longSweep, .sites), arguments: Loss.allCases, [0, 30, 300, 1500, 4000])
    func followingAnUpgradedSourceSurvivesALoss(_ loss: Loss, _ milliseconds: Int) throws {
        for strikesLeader in [true, false] {
            let cluster = created(seed: UInt64(milliseconds))
            let head = try following(cluster)
            let victim = strikesLeader ? head : head == "a" ? "b" : "a"
            cluster.upgradeSource(to: 18)
            cluster.run(for: .seconds(10))
            #expect(cluster.followUpgrade(to: 18, at: head)?.verdict == .accepted)
            cluster.run(for: .milliseconds(milliseconds))
            loss.strike(victim, in: cluster)
            cluster.run(for: .seconds(20))
            loss.repair(victim, in: cluster)
            cluster.run(for: .seconds(20))
            // The loss may have come before the commit.
            if cluster.document?.upgrade == nil {
                #expect(cluster.followUpgrade(to: 18, at: head)?.verdict == .accepted)
            }
            try following(cluster)
            #expect(
                Self.members.allSatisfy { cluster.systemIdentifier($0) == cluster.systemIdentifier("source") }
            )
        }
    }

    @Test func anotherMemberIsPromotedForALeaderThatIsLost() throws {
        let cluster = created()
        let head = try following(cluster)
        shutSourceDown(cluster)
        cluster.ask(.promoteCluster(dryRun: true, force: false), of: head)
        cluster.run(for: .milliseconds(200))
        cluster.ask(.promoteCluster(dryRun: false, force: false), of: head)
        try #require(cluster.run(within: .seconds(1)) { $0.document?.followsSource == false } != nil)
        cluster.crash(head)
        #expect(cluster.run(within: .seconds(60)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        cluster.boot(head)
        expectPromoted(cluster)
    }

    @Test func noMemberIsPromotedWithoutTheLastWALOfTheSource() throws {
        let cluster = created()
        let head = try following(cluster)
        let others = Self.members.filter { $0 != head }
        others.forEach { cluster.hangStorage($0) }
        cluster.run(for: .seconds(3))
        shutSourceDown(cluster)
        try #require(!others.contains(where: cluster.hasAllOfSource))
        #expect(cluster.promoteCluster(at: head)?.verdict == .accepted)
        cluster.run(within: .seconds(1)) { $0.document?.followsSource == false }
        cluster.crash(head)
        others.forEach { cluster.hangStorage($0, false) }
        cluster.run(for: .seconds(120))
        #expect(cluster.primary.map(cluster.hasAllOfSource) != false)
        cluster.boot(head)
        expectPromoted(cluster)
    }
}
