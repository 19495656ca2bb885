import Consensus
import Supervision
import Testing

@testable import Simulator

/// No acknowledged write is lost, and nothing waits that need not (protocol: Durability). The judges look for
/// lost writes in every run; these stories say who may take over and who may not.
@Suite("Quorum durability")
struct DurabilityTests {
    private func herd(
        _ members: Int, _ mode: Durability.Mode = .quorum, _ change: (inout Options) -> Void = { _ in }
    ) -> Herd {
        let herd = Herd(members) { options in
            options.synchronousMode = mode
            change(&options)
        }
        expectWhole(herd, within: .seconds(60))
        herd.run(for: .seconds(3))
        return herd
    }

    private func copies(_ herd: Herd) -> [MemberID] { herd.document?.durability.current.members ?? [] }

    /// Whether clients' writes come to an end.
    private func writes(_ herd: Herd, for time: Duration = .seconds(5)) -> Bool {
        let before = herd.acknowledgedWrites
        herd.run(for: time)
        return herd.acknowledgedWrites > before
    }

    private func others(_ herd: Herd) throws -> (primary: MemberID, MemberID, MemberID) {
        let primary = try #require(herd.primary)
        let rest = (["a", "b", "c"] as [MemberID]).filter { $0 != primary }
        return (primary, rest[0], rest[1])
    }

    @Test func threeMembersMakeAutoQuorumForGood() throws {
        let herd = herd(3, .automatic)
        #expect(herd.document?.durability.mode == .quorum)
        #expect(copies(herd) == ["a", "b", "c"])
        let (_, one, other) = try others(herd)
        herd.crash(one)
        herd.crash(other)
        #expect(herd.run(within: .seconds(60)) { $0.primary == nil } != nil, "no majority")
        herd.boot(one)
        herd.boot(other)
        expectWhole(herd, within: .seconds(90))
        #expect(herd.document?.durability.mode == .quorum)
    }

    /// Found by the nemesis, which took the status at its word and ended a primary that still counted alone.
    @Test func statusNamesNoStandbyBeforeItsRuleIsProven() throws {
        let herd = Herd(3) { $0.synchronousMode = .quorum }
        func told() -> [String]? {
            let node = herd.primary.flatMap { herd.machine($0).agent.node }
            return node?.status(at: Instant(nanoseconds: 0)).synchronous.standbys
        }
        let joint = herd.run(within: .seconds(60)) { herd in
            herd.primary.flatMap(herd.document(of:))?.durability.isJoint == true
        }
        try #require(joint != nil && copies(herd).count == 1)
        #expect(told() == [])
        #expect(herd.run(within: .seconds(60)) { _ in told()?.count == 2 } != nil)
        #expect(copies(herd).count == 3)
    }

    /// The third holds valid data all the same, and commits wait for the second.
    @Test(arguments: ["nofailover", "nosync"])
    func threeMakeAutoQuorumThoughOneDoesNotCount(_ tag: String) {
        let herd = Herd(3) { options in
            options.synchronousMode = .automatic
            options.tags["c"] = [tag]
        }
        let isQuorum = herd.run(within: .seconds(60)) {
            $0.document?.durability.mode == .quorum && copies($0) == ["a", "b"]
        }
        #expect(isQuorum != nil, "\(herd.traceTail)")
        #expect(herd.document?.durability.current.acknowledgements == 1)
        #expect(writes(herd))
        #expect(copies(herd) == ["a", "b"])
        #expect(herd.violation == nil, "\(herd.traceTail)")
    }

    @Test func whoIsTaggedNosyncCountsOnlyWhileItLeads() {
        let herd = Herd(3) { options in
            options.synchronousMode = .quorum
            options.tags["c"] = ["nosync"]
        }
        #expect(herd.run(within: .seconds(60)) { copies($0) == ["a", "b"] } != nil, "\(herd.traceTail)")
        herd.run(for: .seconds(5))
        herd.switchover(to: "c", at: "a")
        let leads = herd.run(within: .seconds(30)) { $0.primary == "c" && copies($0) == ["a", "b", "c"] }
        #expect(leads != nil, "\(herd.traceTail)")
        herd.run(for: .seconds(5))
        herd.switchover(to: "a", at: "a")
        let isBack = herd.run(within: .seconds(30)) { $0.primary == "a" && copies($0) == ["a", "b"] }
        #expect(isBack != nil, "\(herd.traceTail)")
        #expect(herd.lostWrites == 0)
        #expect(herd.violation == nil, "\(herd.traceTail)")
    }

    @Test func anOperatorMakesWritesSurviveAndGivesThatUpAgain() throws {
        let herd = herd(3, .off)
        func set(_ mode: Durability.Mode, _ lease: Int64) throws {
            var change = SettingsChange()
            (change.mode, change.leaseMilliseconds) = (mode, lease)
            herd.ask(.configure(change), of: try others(herd).1)
        }
        try set(.quorum, 1000)
        #expect(herd.run(within: .seconds(5)) { copies($0) == ["a", "b", "c"] } != nil, "\(herd.traceTail)")
        #expect(herd.run(within: .seconds(15)) { $0.document?.lease == .seconds(1) } != nil)
        // What was promised under the longer one ends by then.
        herd.run(for: .seconds(6))
        let lost = try #require(herd.primary)
        herd.crash(lost)
        #expect(herd.run(within: .seconds(3)) { $0.primary != nil && $0.primary != lost } != nil)
        herd.boot(lost)
        expectWhole(herd, within: .seconds(90))
        #expect(herd.lostWrites == 0)
        let epoch = herd.document?.primary?.epoch
        try set(.off, 5000)
        #expect(herd.run(within: .seconds(5)) { $0.document?.durability.mode == .off } != nil)
        #expect(herd.run(within: .seconds(5)) { $0.document?.lease == .seconds(5) } != nil)
        #expect(writes(herd))
        expectWhole(herd, within: .seconds(20))
        #expect(herd.document?.primary?.epoch == epoch, "a longer lease is no reason to stop")
    }

    @Test func copiesOfAnotherRegionCountWhereAnOperatorWantsIt() throws {
        let herd = herd(5) { ($0.elsewhere, $0.countsFarCopies) = (2, true) }
        #expect(herd.run(within: .seconds(20)) { copies($0) == ["a", "b", "c", "d", "e"] } != nil)
        #expect(herd.document?.durability.current.acknowledgements == 2)
        #expect(herd.document?.relays.isEmpty == true)
        // Two copies at home are enough for a commit, and one too few to know of all of them afterwards.
        herd.crash("d")
        herd.crash("e")
        #expect(writes(herd, for: .seconds(20)))
        let old = try #require(herd.primary)
        herd.crash(old)
        herd.run(for: .seconds(60))
        #expect(herd.primary == nil, "an acknowledged write may be on the old primary and those two alone")
        herd.boot("d")
        #expect(herd.run(within: .seconds(60)) { $0.primary != nil } != nil, "\(herd.traceTail)")
        #expect(herd.primary.map { ["a", "b", "c"].contains($0) } == true)
        #expect(herd.lostWrites == 0)
        #expect(herd.violation == nil, "\(herd.traceTail)")
    }

    @Test func twoMembersAreNoQuorumByThemselves() {
        let herd = herd(2, .automatic)
        #expect(herd.document?.durability.mode == .automatic)
        #expect(writes(herd))
    }

    // row 1
    @Test func thePrimarysMachineIsLostAndNothingAcknowledged() throws {
        let herd = herd(3)
        let primary = try #require(herd.primary)
        herd.crash(primary)
        #expect(herd.run(within: .seconds(10)) { $0.primary != nil && $0.primary != primary } != nil)
        #expect(writes(herd))
        herd.boot(primary)
        expectWhole(herd, within: .seconds(90))
        #expect(copies(herd).count == 3)
        #expect(herd.lostWrites == 0)
    }

    // rows 2, 14
    @Test func aKilledPostmasterIsSucceededWithoutItsCrashRecovery() throws {
        let herd = herd(3) { $0.recoveryTime = .seconds(30) }
        let primary = try #require(herd.primary)
        herd.killPostmaster(primary)
        let took = herd.run(within: .seconds(10)) { $0.primary != nil && $0.primary != primary }
        #expect(took.map { $0 < .seconds(2) } ?? false, "\(herd.traceTail)")
    }

    @Test func aKilledPostmasterOfOneWhoseCopyAloneCountsIsStartedAgain() throws {
        let herd = herd(3)
        let (primary, one, other) = try others(herd)
        herd.world.network.cut(herd.machine(primary).index, herd.machine(one).index, .replication)
        herd.world.network.cut(herd.machine(primary).index, herd.machine(other).index, .replication)
        #expect(herd.run(within: .seconds(30)) { self.copies($0) == [primary] } != nil, "\(herd.traceTail)")
        herd.killPostmaster(primary)
        #expect(herd.run(within: .seconds(5)) { $0.primary == nil } != nil)
        #expect(herd.run(within: .seconds(30)) { $0.primary != nil } != nil)
        #expect(herd.primary == primary)
        herd.heal()
        expectWhole(herd, within: .seconds(60))
    }

    // row 21
    @Test func cutReplicationStopsWritesForAMomentAndMovesNothing() throws {
        let herd = herd(3)
        let (primary, one, other) = try others(herd)
        let term = herd.highestTerm
        for standby in [one, other] {
            herd.world.network.cut(herd.machine(standby).index, herd.machine(primary).index, .replication)
        }
        herd.forgetGaps()
        herd.run(for: .seconds(30))
        #expect(copies(herd) == [primary] && herd.primary == primary && herd.highestTerm == term)
        #expect(writes(herd))
        #expect(herd.longestGap > .seconds(2), "it waits for them first")
        #expect(herd.longestGap < .seconds(20))
        herd.heal()
        expectWhole(herd, within: .seconds(60))
        #expect(copies(herd).count == 3)
    }

    @Test func oneStandbyLessCostsClientsNothing() throws {
        let herd = herd(3)
        let (primary, one, _) = try others(herd)
        herd.forgetGaps()
        herd.crash(one)
        herd.run(for: .seconds(60))
        #expect(herd.primary == primary && copies(herd).contains(one), "who is silent has lost nothing")
        #expect(herd.longestGap < .seconds(2))
        herd.boot(one)
        expectWhole(herd, within: .seconds(60))
    }

    // row 39
    @Test func withAWitnessTheOtherCopyTakesOverAndGoesOnAlone() throws {
        let herd = herd(3) { $0.witness = true }
        let primary = try #require(herd.primary)
        #expect(copies(herd) == ["a", "b"])
        herd.crash(primary)
        #expect(herd.run(within: .seconds(15)) { $0.primary != nil && $0.primary != primary } != nil)
        #expect(writes(herd))
        #expect(copies(herd) == [try #require(herd.primary)])
        herd.boot(primary)
        expectWhole(herd, within: .seconds(90))
        #expect(copies(herd) == ["a", "b"])
    }

    // row 40
    @Test func whoWasNotThereWhenWritesWentOnAloneNeverLeads() throws {
        let herd = herd(3) { $0.witness = true }
        let primary = try #require(herd.primary)
        let standby: MemberID = primary == "a" ? "b" : "a"
        herd.crash(standby)
        #expect(herd.run(within: .seconds(30)) { self.copies($0) == [primary] } != nil)
        #expect(writes(herd))
        herd.crash(primary)
        herd.run(for: .seconds(1))
        herd.boot(standby)
        herd.run(for: .seconds(90))
        #expect(herd.primary == nil)
        #expect(herd.reason(standby)?.contains(primary.name) == true, "\(herd.reason(standby) ?? "")")
        herd.boot(primary)
        expectWhole(herd, within: .seconds(90))
        #expect(herd.lostWrites == 0)
    }

    @Test func strictModeWaitsRatherThanGoOnAlone() throws {
        let herd = herd(3, .quorumStrict) { $0.witness = true }
        let primary = try #require(herd.primary)
        let standby: MemberID = primary == "a" ? "b" : "a"
        herd.crash(standby)
        herd.run(for: .seconds(10))
        #expect(!writes(herd, for: .seconds(60)))
        #expect(copies(herd) == ["a", "b"])
        herd.crash(primary)
        herd.run(for: .seconds(1))
        herd.boot(standby)
        let took = herd.run(within: .seconds(60)) { $0.leads(standby) && $0.rule(standby) == "primary" }
        #expect(took != nil, "nothing was acknowledged without it: \(herd.traceTail)")
        herd.boot(primary)
        expectWhole(herd, within: .seconds(90))
    }

    // row 46
    @Test func aPrimaryLostWhileAnotherIsCopiedIsReplacedByTheThird() throws {
        let herd = herd(3) { $0.cloneTime = .seconds(12) }
        let (primary, one, other) = try others(herd)
        herd.ask(.reinitialize(one), of: primary)
        #expect(herd.run(within: .seconds(60)) { $0.dataState(one) == .cloning } != nil)
        #expect(herd.run(within: .seconds(10)) { !self.copies($0).contains(one) } != nil)
        herd.crash(primary)
        #expect(herd.run(within: .seconds(30)) { $0.primary == other } != nil, "\(herd.traceTail)")
        herd.boot(primary)
        expectWhole(herd, within: .seconds(200))
    }

    // row 16
    @Test func anIsolatedPrimaryAcknowledgesNothingMore() throws {
        let herd = herd(3)
        let primary = try #require(herd.primary)
        herd.isolate(primary)
        #expect(herd.run(within: .seconds(15)) { $0.primary != nil && $0.primary != primary } != nil)
        herd.heal()
        expectWhole(herd, within: .seconds(60))
        #expect(herd.lostWrites == 0)
    }

    /// Who holds the most may not lead; what it has comes along.
    @Test func whatAMemberHasThatCanNotLeadIsFetched() throws {
        let herd = herd(3, .off) { $0.tags = ["c": ["nofailover"]] }
        let primary = try #require(herd.primary)
        let heir: MemberID = primary == "a" ? "b" : "a"
        herd.world.network.cut(herd.machine(primary).index, herd.machine(heir).index, .replication)
        herd.run(for: .seconds(2))
        herd.crash(primary)
        #expect(herd.run(within: .seconds(30)) { $0.primary == heir } != nil, "\(herd.traceTail)")
        #expect(herd.lostWrites == 0, "the cut one fetched it from c")
    }

    // row 44
    @Test(arguments: [UInt64](1...6))
    func anyOrderOfBootsAfterALossOfAllLosesNothing(_ seed: UInt64) throws {
        let herd = herd(3)
        var random = SeededRandom(seed: seed)
        for member in ["a", "b", "c"] as [MemberID] { herd.crash(member) }
        for member in (["a", "b", "c"] as [MemberID]).shuffled(using: &random) {
            herd.run(for: .seconds(20))
            herd.boot(member)
        }
        expectWhole(herd, within: .seconds(90))
        #expect(herd.lostWrites == 0)
    }
}
