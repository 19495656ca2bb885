import Consensus
import TestSupport
import Testing

@testable import Simulator
@testable import Supervision

/// Members whose proofs fail (protocol: Readiness).
@Suite("Readiness")
struct ReadinessTests {
    private func cluster(_ mode: SyncQuorum.Mode = .quorum) throws -> (Cluster, primary: MemberID, [MemberID])
    {
        let cluster = Cluster(3) { options in
            options.synchronousMode = mode
            options.provesReadiness = true
        }
        expectWhole(cluster, within: .seconds(60))
        cluster.run(for: .seconds(12))
        let primary = try #require(cluster.primary)
        return (cluster, primary, cluster.document?.members.map(\.id).filter { $0 != primary } ?? [])
    }

    @Test(arguments: [SyncQuorum.Mode.quorum, .off], 0..<2)
    func theReadyStandbyIsPromotedThoughTheOtherHasMoreWAL(_ mode: SyncQuorum.Mode, _ unready: Int) throws {
        let (cluster, primary, standbys) = try cluster(mode)
        let sound = standbys[1 - unready]
        cluster.makeUnready(standbys[unready], by: .brokenSettings)
        cluster.run(for: .seconds(4))
        #expect(cluster.explanation(by: primary)?.losses.first?.successors == [sound.name])
        cluster.cut(primary, sound)
        cluster.run(for: .milliseconds(500))
        cluster.crash(primary)
        cluster.heal()
        #expect(cluster.run(within: .seconds(30)) { ($0.primary ?? primary) != primary } != nil)
        #expect(cluster.primary == sound, "\(cluster.traceTail)")
        #expect(cluster.violation == nil && (mode == .off || cluster.lostWrites == 0))
    }

    @Test func ofTwoUnreadyStandbysTheOneThatLetsClientsInIsPromoted() throws {
        let (cluster, primary, standbys) = try cluster()
        cluster.makeUnready(standbys[0], by: .unloadableRules)
        cluster.makeUnready(standbys[1], by: .brokenSettings)
        cluster.run(for: .seconds(4))
        #expect(
            cluster.explanation(by: primary)?.losses.first?.text.contains(
                "although it fails a readiness check") == true)
        cluster.crash(primary)
        #expect(
            cluster.run(within: .seconds(30)) { $0.primary == standbys[1] } != nil, "\(cluster.traceTail)")
    }

    @Test func explainSaysThatWritesStopWhenNoSuccessorLetsClientsIn() throws {
        let (cluster, primary, standbys) = try cluster()
        for standby in standbys { cluster.makeUnready(standby, by: .unloadableRules) }
        cluster.run(for: .seconds(4))
        #expect(cluster.explanation(by: primary)?.losses.first?.outcome == .writesStop)
    }

    @Test func afterAnUpdateOfAllTheStandbysRestartInTurnAndThenThePrimarySwitchesOver() throws {
        let (cluster, primary, standbys) = try cluster()
        for member in standbys + [primary] { cluster.makeUnready(member, by: .replacedPrograms) }
        let time = cluster.run(within: .seconds(60)) { cluster in
            #expect(standbys.contains(where: cluster.isPostgresAlive))
            return cluster.primary != primary
        }
        #expect(time != nil && !standbys.contains(where: cluster.isUnready), "\(cluster.traceTail)")
        #expect(cluster.run(within: .seconds(60)) { !$0.isUnready(primary) } != nil)
        expectWhole(cluster, within: .seconds(30))
        #expect(cluster.violation == nil && cluster.lostWrites == 0 && cluster.rewinds == 0)
    }

    /// Each machine is lost at moments all through the repairing.
    @Test(.tags(.longSweep), arguments: 0..<3)
    func aLossAtAnyMomentOfTheMendingLosesNothing(_ victim: Int) throws {
        for tenth in stride(from: 20, to: 110, by: 9) {
            let (cluster, primary, standbys) = try cluster()
            let members = standbys + [primary]
            for member in members { cluster.makeUnready(member, by: .replacedPrograms) }
            cluster.run(for: .milliseconds(tenth * 100))
            cluster.crash(members[victim])
            cluster.run(for: .seconds(8))
            cluster.boot(members[victim])
            #expect(cluster.run(within: .seconds(90)) { !members.contains(where: $0.isUnready) } != nil)
            expectWhole(cluster, within: .seconds(60))
            #expect(cluster.violation == nil && cluster.lostWrites == 0)
        }
    }

    @Test func nothingIsRestartedThatWouldNotStartAgainOrWhileTheClusterIsPaused() throws {
        let (cluster, primary, standbys) = try cluster()
        for kind in [Unreadiness.replacedPrograms, .brokenSettings] {
            cluster.makeUnready(standbys[0], by: kind)
        }
        #expect(cluster.run(within: .seconds(30)) { !$0.isPostgresAlive(standbys[0]) } == nil)
        cluster.ask(.pause(milliseconds: nil, until: nil), of: primary)
        cluster.run(for: .seconds(2))
        for member in [primary, standbys[1]] { cluster.makeUnready(member, by: .lostSharedMemory) }
        cluster.run(for: .seconds(30))
        #expect(cluster.primary == primary && cluster.isUnready(standbys[1]))
        cluster.ask(.resume, of: primary)
        #expect(
            cluster.run(within: .seconds(60)) { !$0.isUnready(primary) && !$0.isUnready(standbys[1]) } != nil)
        #expect(cluster.primary != primary)
    }

    @Test(arguments: [Unreadiness.replacedPrograms, .lostSharedMemory])
    func aPrimaryWithUnloggedRowsIsRestartedInPlace(_ kind: Unreadiness) throws {
        let cluster = Cluster(3) {
            ($0.provesReadiness, $0.hasUnloggedRows, $0.synchronousMode) = (true, true, .automatic)
        }
        try #require(cluster.run(within: .seconds(60)) { $0.isWhole } != nil)
        let primary = try #require(cluster.primary)
        let timeline = cluster.machine(primary).postgres.position.timeline
        cluster.makeUnready(primary, by: kind)
        #expect(cluster.run(within: .seconds(60)) { !$0.isUnready(primary) && $0.isWhole } != nil)
        #expect(cluster.primary == primary && cluster.machine(primary).postgres.position.timeline == timeline)
    }

    @Test func aPrimaryStaysWhileNoOtherMemberWouldDoBetter() throws {
        let (cluster, primary, standbys) = try cluster()
        let term = cluster.highestTerm
        for member in standbys { cluster.makeUnready(member, by: .unloadableRules) }
        cluster.run(for: .seconds(3))
        cluster.makeUnready(primary, by: .unloadableRules)
        cluster.run(for: .seconds(120))
        #expect(cluster.highestTerm == term)
        let told = try #require(cluster.explanation(by: standbys[0]))
        #expect(!told.writable && told.blockages.first?.reason.contains("refuses all client") == true)
    }
}
