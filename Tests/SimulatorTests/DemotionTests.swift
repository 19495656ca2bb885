import Consensus
import Simulator
import Supervision
import TestSupport
import Testing

/// A cluster that becomes a standby cluster of its own standby (protocol: Standby clusters).
@Suite struct DemotionTests {
    typealias Loss = StandbyClusterTests.Loss

    enum Phase: CaseIterable { case checkpoint, endingIdle, proposed, stopping, stopped, promoted, recorded }

    private static let members: [MemberID] = ["a", "b", "c"]

    private func twoSites(seed: UInt64 = 1, idle: Int = 0) throws -> (cluster: Cluster, primary: MemberID) {
        let cluster = Cluster(3, seed: seed) {
            ($0.synchronousMode, $0.suspendsPrimary, $0.idleSessions) = (.automatic, true, idle)
        }
        expectWhole(cluster, within: .seconds(120))
        return (cluster, try followedPrimary(cluster))
    }

    private func followedPrimary(_ cluster: Cluster) throws -> MemberID {
        let primary = try #require(cluster.primary)
        cluster.makeSourceFollow(primary)
        cluster.run(for: .seconds(5))
        try #require(cluster.violation == nil)
        return primary
    }

    private func expectFollowing(_ cluster: Cluster, at place: SourceLocation = #_sourceLocation) {
        let follows = cluster.run(within: .seconds(120)) { c in
            c.head != nil && Self.members.allSatisfy { c.timeline($0) == c.timeline("source") }
        }
        #expect(follows != nil, "\(cluster.traceTail)", sourceLocation: place)
        #expect(cluster.violation == nil, sourceLocation: place)
        #expect(cluster.primary == nil, sourceLocation: place)
    }

    private func expectClosed(_ cluster: Cluster, at place: SourceLocation = #_sourceLocation) {
        let opened = cluster.run(within: .seconds(40)) { $0.primary != nil }
        #expect(opened == nil && cluster.violation == nil, sourceLocation: place)
    }

    private func comeBack(_ cluster: Cluster, at place: SourceLocation = #_sourceLocation) {
        cluster.run(for: .seconds(6))
        cluster.stopSource()
        cluster.run(for: .seconds(2))
        let answer = cluster.promoteCluster(at: "a")
        #expect(answer?.verdict == .accepted, "\(answer?.reason ?? "")", sourceLocation: place)
        expectWhole(cluster, within: .seconds(120), sourceLocation: place)
        #expect(Self.members.allSatisfy(cluster.hasAllOfSource), sourceLocation: place)
    }

    @Test func twoRoundTripsLoseNothingAndCopyNothing() throws {
        var (cluster, primary) = try twoSites()
        let clones = cluster.clones
        for asked in ["b", "c"] as [MemberID] {
            #expect(cluster.demoteCluster(at: asked)?.lines.first?.contains("has shut down at") == true)
            #expect(cluster.sourceHasAll(of: primary))
            cluster.promoteSource()
            expectFollowing(cluster)
            comeBack(cluster)
            primary = try followedPrimary(cluster)
        }
        #expect(cluster.clones == clones && cluster.rewinds == 0 && cluster.lostWrites == 0)
    }

    @Test func noRebootOpensIt() throws {
        let (cluster, primary) = try twoSites()
        #expect(cluster.demoteCluster(at: primary)?.verdict == .accepted)
        cluster.crash(primary)
        expectClosed(cluster)
        Self.members.forEach(cluster.crash)
        Self.members.forEach(cluster.boot)
        expectClosed(cluster)
        #expect(!cluster.isPostgresAlive(primary))
        cluster.promoteSource()
        expectFollowing(cluster)
    }

    @Test func aDemotionWhosePrimaryCrashesIsUndoneWithoutALoss() throws {
        let (cluster, primary) = try twoSites()
        reach(.stopping, cluster, primary)
        cluster.crash(primary)
        let other = try #require(Self.members.first { $0 != primary })
        #expect(
            cluster.demoteCluster(at: other)?.warnings.first?.contains("did not shut down cleanly") == true)
        #expect(cluster.promoteCluster(at: other)?.verdict == .refused)
        #expect(cluster.promoteCluster(force: true, at: other)?.verdict == .accepted)
        cluster.boot(primary)
        expectWhole(cluster, within: .seconds(120))
        #expect(cluster.lostWrites == 0)
    }

    /// With `skipped` 0 and a failover, both sites use the same timeline number.
    @Test(arguments: [0, 10] as [Timeline], [0, 1, 2])
    func afterAForcedPromotionItsWALIsGivenUp(_ skipped: Timeline, _ failovers: Int) throws {
        var (cluster, primary) = try twoSites()
        cluster.forceSource(skipping: skipped)
        cluster.run(for: .seconds(3))
        for _ in 0..<failovers {
            cluster.switchover(to: nil, at: primary)
            cluster.run(for: .seconds(10))
            primary = try #require(cluster.primary)
        }
        let (clones, used) = (cluster.clones, cluster.timeline(primary))
        #expect(cluster.demoteCluster(at: "a")?.verdict == .accepted)
        expectFollowing(cluster)
        #expect(Self.members.allSatisfy(cluster.sourceHasAll))
        let isAmbiguous = skipped == 0 && failovers == 1
        #expect(isAmbiguous ? cluster.clones == clones + 3 : cluster.clones == clones && cluster.rewinds == 3)
        comeBack(cluster)
        #expect(cluster.timeline("a") > used)
    }

    @Test func aSiteThatItsSettingKeptClosedIsDemoted() throws {
        let (cluster, _) = try twoSites()
        cluster.isolate("source")
        cluster.run(for: .seconds(2))
        Self.members.forEach(cluster.crash)
        cluster.forceSource(skipping: 10)
        cluster.heal()
        for member in Self.members { cluster.setSource("source.herd", on: member) }
        Self.members.forEach(cluster.boot)
        expectClosed(cluster)
        #expect(cluster.demoteCluster(at: "a")?.verdict == .accepted)
        expectFollowing(cluster)
        #expect(cluster.rewinds == 3)
        comeBack(cluster)
    }

    private func reach(_ phase: Phase, _ cluster: Cluster, _ primary: MemberID) {
        var reason: String?
        func ask(until condition: (Cluster) -> Bool) {
            for _ in 1...500 where !condition(cluster) {
                cluster.askForDemotion(at: primary) { reason = $0.reason }
                cluster.run(within: .milliseconds(20), until: condition)
            }
            #expect(condition(cluster), "\(phase) is not reached")
        }
        switch phase {
        case .checkpoint: ask { _ in reason?.contains("checkpoint") == true }
        case .endingIdle: ask { _ in reason?.contains("idle sessions") == true }
        case .proposed: ask { _ in reason == "the demotion is being committed" }
        case .stopping: ask { $0.document(of: primary)?.demotion != nil }
        case .stopped, .promoted, .recorded:
            #expect(cluster.demoteCluster(at: primary)?.verdict == .accepted)
            if phase == .stopped { return }
            cluster.promoteSource()
            cluster.run(within: .seconds(10)) {
                phase == .promoted ? !$0.leads(primary) : $0.document?.followsSource == true
            }
        }
    }

    private func survive(_ loss: Loss, in phase: Phase, strikesPrimary: Bool, after milliseconds: Int) throws
    {
        let (cluster, primary) = try twoSites(
            seed: UInt64(milliseconds + 1), idle: phase == .endingIdle ? 3000 : 0)
        let clones = cluster.clones
        reach(phase, cluster, primary)
        cluster.run(for: .milliseconds(milliseconds))
        let others = Self.members.filter { $0 != primary }
        let victim = strikesPrimary ? primary : others.first(where: cluster.leads) ?? others[0]
        loss.strike(victim, in: cluster)
        cluster.run(for: .seconds(15))
        loss.repair(victim, in: cluster)
        cluster.run(for: .seconds(15))
        if phase != .promoted, phase != .recorded {
            let last = try demoteAgain(cluster, primary)
            #expect(cluster.sourceHasAll(of: last), "\(cluster.traceTail)")
            cluster.promoteSource()
        }
        expectFollowing(cluster)
        comeBack(cluster)
        #expect(cluster.lostWrites == 0 && cluster.clones == clones)
    }

    /// What the manual tells an operator to do.
    ///
    /// - Returns: the primary that has shut down.
    private func demoteAgain(_ cluster: Cluster, _ primary: MemberID) throws -> MemberID {
        if cluster.document?.demotion != nil {
            // A source that lacks the shutdown refuses its promotion.
            let isClean = cluster.demoteCluster(at: "a")?.warnings.isEmpty == true
            if isClean, cluster.sourceHasAll(of: primary) { return primary }
            #expect(cluster.promoteCluster(force: true, at: "a")?.verdict == .accepted)
        }
        expectWhole(cluster, within: .seconds(120))
        let last = try followedPrimary(cluster)
        #expect(cluster.demoteCluster(at: "a")?.lines.first?.contains("has shut down at") == true)
        return last
    }

    @Test(arguments: Phase.allCases) func eachPhaseSurvivesTheLossOfThePrimary(_ phase: Phase) throws {
        try survive(.machine, in: phase, strikesPrimary: true, after: 0)
    }

    @Test(.tags(.longSweep, .sites), arguments: Phase.allCases, Loss.allCases)
    func eachPhaseSurvivesAnyLoss(_ phase: Phase, _ loss: Loss) throws {
        for milliseconds in [0, 3, 60] {
            for strikesPrimary in [true, false] {
                try survive(loss, in: phase, strikesPrimary: strikesPrimary, after: milliseconds)
            }
        }
    }
}
