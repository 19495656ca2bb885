import Consensus
import Testing

@testable import Simulator
@testable import Supervision

/// Members whose proofs fail (protocol: Readiness).
@Suite("Readiness")
struct ReadinessTests {
    private func herd(_ mode: Durability.Mode = .quorum) throws -> (Herd, primary: MemberID, [MemberID]) {
        let herd = Herd(3) { options in
            options.synchronousMode = mode
            options.provesReadiness = true
        }
        expectWhole(herd, within: .seconds(60))
        herd.run(for: .seconds(12))
        let primary = try #require(herd.primary)
        return (herd, primary, herd.document?.members.map(\.id).filter { $0 != primary } ?? [])
    }

    @Test(arguments: [Durability.Mode.quorum, .off], 0..<2)
    func theReadyStandbyIsPromotedThoughTheOtherHasMoreWAL(_ mode: Durability.Mode, _ unready: Int) throws {
        let (herd, primary, standbys) = try herd(mode)
        let sound = standbys[1 - unready]
        herd.makeUnready(standbys[unready], by: .brokenSettings)
        herd.run(for: .seconds(4))
        #expect(herd.explanation(by: primary)?.losses.first?.successors == [sound.name])
        herd.cut(primary, sound)
        herd.run(for: .milliseconds(500))
        herd.crash(primary)
        herd.heal()
        #expect(herd.run(within: .seconds(30)) { ($0.primary ?? primary) != primary } != nil)
        #expect(herd.primary == sound, "\(herd.traceTail)")
        #expect(herd.violation == nil && (mode == .off || herd.lostWrites == 0))
    }

    @Test func ofTwoUnreadyStandbysTheOneThatLetsClientsInIsPromoted() throws {
        let (herd, primary, standbys) = try herd()
        herd.makeUnready(standbys[0], by: .unloadableRules)
        herd.makeUnready(standbys[1], by: .brokenSettings)
        herd.run(for: .seconds(4))
        #expect(
            herd.explanation(by: primary)?.losses.first?.text.contains("although it is not ready") == true)
        herd.crash(primary)
        #expect(herd.run(within: .seconds(30)) { $0.primary == standbys[1] } != nil, "\(herd.traceTail)")
    }

    @Test func explainSaysThatWritesStopWhenNoSuccessorLetsClientsIn() throws {
        let (herd, primary, standbys) = try herd()
        for standby in standbys { herd.makeUnready(standby, by: .unloadableRules) }
        herd.run(for: .seconds(4))
        #expect(herd.explanation(by: primary)?.losses.first?.outcome == .writesStop)
    }

    @Test func afterAnUpdateOfAllTheStandbysRestartInTurnAndThenThePrimarySwitchesOver() throws {
        let (herd, primary, standbys) = try herd()
        for member in standbys + [primary] { herd.makeUnready(member, by: .replacedPrograms) }
        let time = herd.run(within: .seconds(60)) { herd in
            #expect(standbys.contains(where: herd.isPostgresAlive))
            return herd.primary != primary
        }
        #expect(time != nil && !standbys.contains(where: herd.isUnready), "\(herd.traceTail)")
        #expect(herd.run(within: .seconds(60)) { !$0.isUnready(primary) } != nil)
        expectWhole(herd, within: .seconds(30))
        #expect(herd.violation == nil && herd.lostWrites == 0 && herd.rewinds == 0)
    }

    /// Each machine is lost at moments all through the mending.
    @Test(arguments: 0..<3)
    func aLossAtAnyMomentOfTheMendingLosesNothing(_ victim: Int) throws {
        for tenth in stride(from: 20, to: 110, by: 9) {
            let (herd, primary, standbys) = try herd()
            let members = standbys + [primary]
            for member in members { herd.makeUnready(member, by: .replacedPrograms) }
            herd.run(for: .milliseconds(tenth * 100))
            herd.crash(members[victim])
            herd.run(for: .seconds(8))
            herd.boot(members[victim])
            #expect(herd.run(within: .seconds(90)) { !members.contains(where: $0.isUnready) } != nil)
            expectWhole(herd, within: .seconds(60))
            #expect(herd.violation == nil && herd.lostWrites == 0)
        }
    }

    @Test func nothingIsRestartedThatWouldNotStartAgainOrWhileTheClusterIsPaused() throws {
        let (herd, primary, standbys) = try herd()
        for kind in [Unreadiness.replacedPrograms, .brokenSettings] {
            herd.makeUnready(standbys[0], by: kind)
        }
        #expect(herd.run(within: .seconds(30)) { !$0.isPostgresAlive(standbys[0]) } == nil)
        herd.ask(.pause(milliseconds: nil, until: nil), of: primary)
        herd.run(for: .seconds(2))
        for member in [primary, standbys[1]] { herd.makeUnready(member, by: .lostSharedMemory) }
        herd.run(for: .seconds(30))
        #expect(herd.primary == primary && herd.isUnready(standbys[1]))
        herd.ask(.resume, of: primary)
        #expect(
            herd.run(within: .seconds(60)) { !$0.isUnready(primary) && !$0.isUnready(standbys[1]) } != nil)
        #expect(herd.primary != primary)
    }

    @Test func aPrimaryStaysWhileNoOtherMemberWouldDoBetter() throws {
        let (herd, primary, standbys) = try herd()
        let term = herd.highestTerm
        for member in standbys { herd.makeUnready(member, by: .unloadableRules) }
        herd.run(for: .seconds(3))
        herd.makeUnready(primary, by: .unloadableRules)
        herd.run(for: .seconds(120))
        #expect(herd.highestTerm == term)
        let told = try #require(herd.explanation(by: standbys[0]))
        #expect(!told.writable && told.blockages.first?.reason.contains("lets no client in") == true)
    }
}
