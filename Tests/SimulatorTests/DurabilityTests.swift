import Consensus
import Testing

@testable import Simulator
@testable import Supervision

/// No acknowledged write is lost, and nothing waits that need not (protocol: Durability). The judges look for
/// lost writes in every run; these stories say who may take over and who may not.
@Suite("Quorum durability")
struct DurabilityTests {
    private func cluster(
        _ members: Int, _ mode: SyncQuorum.Mode = .quorum, _ change: (inout Options) -> Void = { _ in }
    ) -> Cluster {
        let cluster = Cluster(members) { options in
            options.synchronousMode = mode
            change(&options)
        }
        expectWhole(cluster, within: .seconds(60))
        cluster.run(for: .seconds(3))
        return cluster
    }

    private func copies(_ cluster: Cluster) -> [MemberID] {
        cluster.document?.durability.current.members ?? []
    }

    /// Whether clients' writes come to an end.
    private func writes(_ cluster: Cluster, for time: Duration = .seconds(5)) -> Bool {
        let before = cluster.acknowledgedWrites
        cluster.run(for: time)
        return cluster.acknowledgedWrites > before
    }

    private func others(_ cluster: Cluster) throws -> (primary: MemberID, MemberID, MemberID) {
        let primary = try #require(cluster.primary)
        let rest = (["a", "b", "c"] as [MemberID]).filter { $0 != primary }
        return (primary, rest[0], rest[1])
    }

    @Test func threeMembersMakeAutoQuorumForGood() throws {
        let cluster = cluster(3, .automatic)
        #expect(cluster.document?.durability.mode == .quorum)
        #expect(copies(cluster) == ["a", "b", "c"])
        let (_, one, other) = try others(cluster)
        cluster.crash(one)
        cluster.crash(other)
        #expect(cluster.run(within: .seconds(60)) { $0.primary == nil } != nil, "no majority")
        cluster.boot(one)
        cluster.boot(other)
        expectWhole(cluster, within: .seconds(90))
        #expect(cluster.document?.durability.mode == .quorum)
    }

    @Test func aRewoundPrimaryCountsAgainDuringItsBootWait() throws {
        let cluster = cluster(3, .quorum) { $0.lease = .seconds(10) }
        let old = try #require(cluster.primary)
        cluster.isolate(old)
        cluster.run(for: .seconds(2))
        cluster.crash(old)
        cluster.heal()
        try #require(cluster.run(within: .seconds(60)) { $0.primary != nil } != nil)
        cluster.run(for: .seconds(5))
        cluster.boot(old)
        try #require(cluster.run(within: .seconds(20)) { !copies($0).contains(old) } != nil)
        try #require(cluster.run(within: .seconds(60)) { copies($0).contains(old) } != nil)
        #expect(cluster.machine(old).agent.node?.raft.isBootWaiting == true)
        expectWhole(cluster, within: .seconds(30))
        #expect(cluster.lostWrites == 0)
    }

    /// Found by the nemesis, which believed the status and ended a primary that still counted alone.
    @Test func statusNamesNoStandbyBeforeItsRuleIsProven() throws {
        let cluster = Cluster(3) { $0.synchronousMode = .quorum }
        func told() -> [String]? {
            let node = cluster.primary.flatMap { cluster.machine($0).agent.node }
            return node?.status(at: Instant(nanoseconds: 0)).synchronous.standbys
        }
        let joint = cluster.run(within: .seconds(60)) { cluster in
            cluster.primary.flatMap(cluster.document(of:))?.durability.isJoint == true
        }
        try #require(joint != nil && copies(cluster).count == 1)
        #expect(told() == [])
        #expect(cluster.run(within: .seconds(60)) { _ in told()?.count == 2 } != nil)
        #expect(copies(cluster).count == 3)
    }

    /// The third holds valid data all the same, and commits wait for the second.
    @Test(arguments: ["nofailover", "nosync"])
    func threeMakeAutoQuorumThoughOneDoesNotCount(_ tag: String) {
        let cluster = Cluster(3) { options in
            options.synchronousMode = .automatic
            options.tags["c"] = [tag]
        }
        let isQuorum = cluster.run(within: .seconds(60)) {
            $0.document?.durability.mode == .quorum && copies($0) == ["a", "b"]
        }
        #expect(isQuorum != nil, "\(cluster.traceTail)")
        #expect(cluster.document?.durability.current.acknowledgements == 1)
        #expect(writes(cluster))
        #expect(copies(cluster) == ["a", "b"])
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    @Test func autoPromotesNobodyWhoMayLackACommit() throws {
        let cluster = Cluster(3) { options in
            options.synchronousMode = .automatic
            options.tags = ["b": ["nosync"], "c": ["nosync"]]
        }
        try #require(cluster.run(within: .seconds(60)) { $0.follows("b") && $0.follows("c") } != nil)
        try #require(cluster.primary == "a" && writes(cluster))
        cluster.isolate("a")
        cluster.run(for: .seconds(10))
        #expect(cluster.run(within: .seconds(60)) { $0.primary != nil } == nil)
        cluster.heal()
        #expect(cluster.run(within: .seconds(60)) { $0.primary != nil } != nil)
        #expect(cluster.lostWrites == 0 && cluster.violation == nil, "\(cluster.traceTail)")
    }

    @Test func whoIsTaggedNosyncCountsOnlyWhileItLeads() {
        let cluster = Cluster(3) { options in
            options.synchronousMode = .quorum
            options.tags["c"] = ["nosync"]
        }
        #expect(
            cluster.run(within: .seconds(60)) { copies($0) == ["a", "b"] } != nil, "\(cluster.traceTail)")
        cluster.run(for: .seconds(5))
        cluster.switchover(to: "c", at: "a")
        let leads = cluster.run(within: .seconds(30)) { $0.primary == "c" && copies($0) == ["a", "b", "c"] }
        #expect(leads != nil, "\(cluster.traceTail)")
        cluster.run(for: .seconds(5))
        cluster.switchover(to: "a", at: "a")
        let isBack = cluster.run(within: .seconds(30)) { $0.primary == "a" && copies($0) == ["a", "b"] }
        #expect(isBack != nil, "\(cluster.traceTail)")
        #expect(cluster.lostWrites == 0)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    @Test func anOperatorMakesWritesSurviveAndGivesThatUpAgain() throws {
        let cluster = cluster(3, .off)
        func set(_ mode: SyncQuorum.Mode, _ lease: Int64) throws {
            var change = SettingsChange()
            (change.mode, change.leaseMilliseconds) = (mode, lease)
            cluster.ask(.configure(change), of: try others(cluster).1)
        }
        try set(.quorum, 1000)
        #expect(
            cluster.run(within: .seconds(5)) { copies($0) == ["a", "b", "c"] } != nil, "\(cluster.traceTail)")
        #expect(cluster.run(within: .seconds(15)) { $0.document?.lease == .seconds(1) } != nil)
        // What was promised under the longer one ends by then.
        cluster.run(for: .seconds(6))
        let lost = try #require(cluster.primary)
        cluster.crash(lost)
        #expect(cluster.run(within: .seconds(3)) { $0.primary != nil && $0.primary != lost } != nil)
        cluster.boot(lost)
        expectWhole(cluster, within: .seconds(90))
        #expect(cluster.lostWrites == 0)
        let epoch = cluster.document?.primary?.epoch
        try set(.off, 5000)
        #expect(cluster.run(within: .seconds(5)) { $0.document?.durability.mode == .off } != nil)
        #expect(cluster.run(within: .seconds(5)) { $0.document?.lease == .seconds(5) } != nil)
        #expect(writes(cluster))
        expectWhole(cluster, within: .seconds(20))
        #expect(cluster.document?.primary?.epoch == epoch, "a longer lease is no reason to stop")
    }

    @Test func copiesOfAnotherRegionCountWhereAnOperatorWantsIt() throws {
        let cluster = cluster(5) { ($0.elsewhere, $0.countsFarCopies) = (2, true) }
        #expect(cluster.run(within: .seconds(20)) { copies($0) == ["a", "b", "c", "d", "e"] } != nil)
        #expect(cluster.document?.durability.current.acknowledgements == 2)
        #expect(cluster.document?.relays.isEmpty == true)
        // Two standbys at home are enough for a commit, and one too few to know of all of them afterwards.
        cluster.crash("d")
        cluster.crash("e")
        #expect(writes(cluster, for: .seconds(20)))
        let old = try #require(cluster.primary)
        cluster.crash(old)
        cluster.run(for: .seconds(60))
        #expect(cluster.primary == nil, "an acknowledged write may be on the old primary and those two alone")
        cluster.boot("d")
        #expect(cluster.run(within: .seconds(60)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        #expect(cluster.primary.map { ["a", "b", "c"].contains($0) } == true)
        #expect(cluster.lostWrites == 0)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    @Test func twoMembersAreNoQuorumByThemselves() {
        let cluster = cluster(2, .automatic)
        #expect(cluster.document?.durability.mode == .automatic)
        #expect(writes(cluster))
    }

    // row 1
    @Test func thePrimarysMachineIsLostAndNothingAcknowledged() throws {
        let cluster = cluster(3)
        let primary = try #require(cluster.primary)
        cluster.crash(primary)
        #expect(cluster.run(within: .seconds(10)) { $0.primary != nil && $0.primary != primary } != nil)
        #expect(writes(cluster))
        cluster.boot(primary)
        expectWhole(cluster, within: .seconds(90))
        #expect(copies(cluster).count == 3)
        #expect(cluster.lostWrites == 0)
    }

    // rows 2, 14
    @Test func aKilledPostmasterIsSucceededWithoutItsCrashRecovery() throws {
        let cluster = cluster(3) { $0.recoveryTime = .seconds(30) }
        let primary = try #require(cluster.primary)
        cluster.killPostmaster(primary)
        let took = cluster.run(within: .seconds(10)) { $0.primary != nil && $0.primary != primary }
        #expect(took.map { $0 < .seconds(2) } ?? false, "\(cluster.traceTail)")
    }

    @Test func aKilledPostmasterOfOneWhoseCopyAloneCountsIsStartedAgain() throws {
        let cluster = cluster(3)
        let (primary, one, other) = try others(cluster)
        cluster.world.network.cut(cluster.machine(primary).index, cluster.machine(one).index, .replication)
        cluster.world.network.cut(cluster.machine(primary).index, cluster.machine(other).index, .replication)
        #expect(
            cluster.run(within: .seconds(30)) { self.copies($0) == [primary] } != nil, "\(cluster.traceTail)")
        cluster.killPostmaster(primary)
        #expect(cluster.run(within: .seconds(5)) { $0.primary == nil } != nil)
        #expect(cluster.run(within: .seconds(30)) { $0.primary != nil } != nil)
        #expect(cluster.primary == primary)
        cluster.heal()
        expectWhole(cluster, within: .seconds(60))
    }

    // row 21
    @Test func cutReplicationStopsWritesForAMomentAndMovesNothing() throws {
        let cluster = cluster(3)
        let (primary, one, other) = try others(cluster)
        let term = cluster.highestTerm
        for standby in [one, other] {
            cluster.world.network.cut(
                cluster.machine(standby).index, cluster.machine(primary).index, .replication)
        }
        cluster.forgetGaps()
        cluster.run(for: .seconds(30))
        #expect(copies(cluster) == [primary] && cluster.primary == primary && cluster.highestTerm == term)
        #expect(writes(cluster))
        #expect(cluster.longestGap > .seconds(2), "it waits for them first")
        #expect(cluster.longestGap < .seconds(20))
        cluster.heal()
        expectWhole(cluster, within: .seconds(60))
        #expect(copies(cluster).count == 3)
    }

    @Test func oneStandbyLessCostsClientsNothing() throws {
        let cluster = cluster(3)
        let (primary, one, _) = try others(cluster)
        cluster.forgetGaps()
        cluster.crash(one)
        cluster.run(for: .seconds(60))
        #expect(cluster.primary == primary && copies(cluster).contains(one), "who is silent has lost nothing")
        #expect(cluster.longestGap < .seconds(2))
        cluster.boot(one)
        expectWhole(cluster, within: .seconds(60))
    }

    // row 39
    @Test func withAWitnessTheOtherCopyTakesOverAndGoesOnAlone() throws {
        let cluster = cluster(3) { $0.witness = true }
        let primary = try #require(cluster.primary)
        #expect(copies(cluster) == ["a", "b"])
        cluster.crash(primary)
        #expect(cluster.run(within: .seconds(15)) { $0.primary != nil && $0.primary != primary } != nil)
        #expect(writes(cluster))
        #expect(copies(cluster) == [try #require(cluster.primary)])
        cluster.boot(primary)
        expectWhole(cluster, within: .seconds(90))
        #expect(copies(cluster) == ["a", "b"])
    }

    // row 40
    @Test func whoWasNotThereWhenWritesWentOnAloneNeverLeads() throws {
        let cluster = cluster(3) { $0.witness = true }
        let primary = try #require(cluster.primary)
        let standby: MemberID = primary == "a" ? "b" : "a"
        cluster.crash(standby)
        #expect(cluster.run(within: .seconds(30)) { self.copies($0) == [primary] } != nil)
        #expect(writes(cluster))
        cluster.crash(primary)
        cluster.run(for: .seconds(1))
        cluster.boot(standby)
        cluster.run(for: .seconds(90))
        #expect(cluster.primary == nil)
        #expect(cluster.reason(standby)?.contains(primary.name) == true, "\(cluster.reason(standby) ?? "")")
        cluster.boot(primary)
        expectWhole(cluster, within: .seconds(90))
        #expect(cluster.lostWrites == 0)
    }

    @Test func strictModeWaitsRatherThanGoOnAlone() throws {
        let cluster = cluster(3, .quorumStrict) { $0.witness = true }
        let primary = try #require(cluster.primary)
        let standby: MemberID = primary == "a" ? "b" : "a"
        cluster.crash(standby)
        cluster.run(for: .seconds(10))
        #expect(!writes(cluster, for: .seconds(60)))
        #expect(copies(cluster) == ["a", "b"])
        cluster.crash(primary)
        cluster.run(for: .seconds(1))
        cluster.boot(standby)
        let took = cluster.run(within: .seconds(60)) { $0.leads(standby) && $0.rule(standby) == "primary" }
        #expect(took != nil, "nothing was acknowledged without it: \(cluster.traceTail)")
        cluster.boot(primary)
        expectWhole(cluster, within: .seconds(90))
    }

    // row 46
    @Test func aPrimaryLostWhileAnotherIsCopiedIsReplacedByTheThird() throws {
        let cluster = cluster(3) { $0.cloneTime = .seconds(12) }
        let (primary, one, other) = try others(cluster)
        cluster.ask(.reinitialize(one), of: primary)
        #expect(cluster.run(within: .seconds(60)) { $0.dataState(one) == .cloning } != nil)
        #expect(cluster.run(within: .seconds(10)) { !self.copies($0).contains(one) } != nil)
        cluster.crash(primary)
        #expect(cluster.run(within: .seconds(30)) { $0.primary == other } != nil, "\(cluster.traceTail)")
        cluster.boot(primary)
        expectWhole(cluster, within: .seconds(200))
    }

    // row 16
    @Test func anIsolatedPrimaryAcknowledgesNothingMore() throws {
        let cluster = cluster(3)
        let primary = try #require(cluster.primary)
        cluster.isolate(primary)
        #expect(cluster.run(within: .seconds(15)) { $0.primary != nil && $0.primary != primary } != nil)
        cluster.heal()
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.lostWrites == 0)
    }

    /// The member with the most WAL may not lead; its WAL is fetched.
    @Test func whatAMemberHasThatCanNotLeadIsFetched() throws {
        let cluster = cluster(3, .off) { $0.tags = ["c": ["nofailover"]] }
        let primary = try #require(cluster.primary)
        let successor: MemberID = primary == "a" ? "b" : "a"
        cluster.world.network.cut(
            cluster.machine(primary).index, cluster.machine(successor).index, .replication)
        cluster.run(for: .seconds(2))
        cluster.crash(primary)
        #expect(cluster.run(within: .seconds(30)) { $0.primary == successor } != nil, "\(cluster.traceTail)")
        #expect(cluster.lostWrites == 0, "the cut one fetched it from c")
    }

    // row 44
    @Test(arguments: [UInt64](1...6))
    func anyOrderOfBootsAfterALossOfAllLosesNothing(_ seed: UInt64) throws {
        let cluster = cluster(3)
        var random = SeededRandom(seed: seed)
        for member in ["a", "b", "c"] as [MemberID] { cluster.crash(member) }
        for member in (["a", "b", "c"] as [MemberID]).shuffled(using: &random) {
            cluster.run(for: .seconds(20))
            cluster.boot(member)
        }
        expectWhole(cluster, within: .seconds(90))
        #expect(cluster.lostWrites == 0)
    }
}
