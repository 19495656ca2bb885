import Consensus
import Simulator
import Supervision
import Testing

/// The rejoin ladder (protocol: Rejoining).
@Suite("Rejoining")
struct RejoinTests {
    /// A cluster whose old primary took writes that the new one never saw, and is back.
    private func split(_ change: (inout Options) -> Void = { _ in }) throws -> (
        cluster: Cluster, old: MemberID
    ) {
        let cluster = Cluster(3, options: change)
        expectWhole(cluster, within: .seconds(60))
        cluster.run(for: .seconds(3))
        let old = try #require(cluster.primary)
        cluster.isolate(old)
        #expect(cluster.run(within: .seconds(10)) { $0.primary != nil && $0.primary != old } != nil)
        cluster.heal()
        return (cluster, old)
    }

    @Test func aFormerPrimaryWithWritesOfItsOwnIsRewoundNotCopied() throws {
        let (cluster, old) = try split()
        let clones = cluster.clones
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.rewinds == 1)
        #expect(cluster.clones == clones)
        #expect(cluster.timeline(old) == 2)
        #expect(cluster.lostWrites > 0)
    }

    @Test func whereARewindIsImpossibleTheDataIsCopied() throws {
        let (cluster, _) = try split { $0.rewindImpossible = 1 }
        let clones = cluster.clones
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.rewinds == 0)
        #expect(cluster.clones == clones + 1)
    }

    @Test(arguments: [true, false])
    func whatARewindWasInterruptedInIsNeverStartedAndCopied(_ isWholeMachine: Bool) throws {
        let (cluster, old) = try split { $0.rewindTime = .seconds(20) }
        let clones = cluster.clones
        #expect(cluster.run(within: .seconds(30)) { $0.isTorn(old) } != nil)
        if isWholeMachine {
            cluster.crash(old)
            cluster.run(for: .seconds(5))
            cluster.boot(old)
        } else {
            cluster.killAgent(old)
            cluster.run(for: .seconds(5))
            cluster.startAgent(old)
        }
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.rewinds == 0)
        #expect(cluster.clones == clones + 1)
    }

    // row 47
    @Test func whenThePrimaryDiesDuringARewindTheDataIsCopiedFromTheNext() throws {
        let (cluster, old) = try split { $0.rewindTime = .seconds(20) }
        #expect(cluster.run(within: .seconds(30)) { $0.isTorn(old) } != nil)
        let second = try #require(cluster.primary)
        cluster.crash(second)
        #expect(cluster.run(within: .seconds(30)) { $0.primary != nil && $0.primary != second } != nil)
        #expect(cluster.primary != old)
        cluster.boot(second)
        expectWhole(cluster, within: .seconds(120))
    }

    @Test func noMoreThanTwoCopyThePrimaryAtOnceAndEachGetsItsTurn() {
        let cluster = Cluster(5) { $0.cloneTime = .seconds(20) }
        expectWhole(cluster, within: .seconds(180))
        #expect(cluster.clones >= 4)
        #expect(cluster.clonesAtOnce == 2)
    }

    /// A promotion that came to nothing on one node and then succeeded on another: its timeline is burnt, and
    /// the node that began it is rewound.
    @Test func aPromotionThatFailedIsTakenBackWhenAnotherSucceeds() throws {
        let cluster = wholeCluster(3)
        let old = try #require(cluster.primary)
        cluster.spoilNextPromotion()
        cluster.crash(old)
        #expect(cluster.run(within: .seconds(60)) { $0.primary != nil && $0.primary != old } != nil)
        cluster.boot(old)
        expectWhole(cluster, within: .seconds(120))
        let burnt = cluster.document?.lineages.filter { $0.status == .burnt } ?? []
        let open = cluster.document?.currentLineage
        #expect(!burnt.isEmpty || open?.timeline == 3, "\(cluster.traceTail)")
    }
}
