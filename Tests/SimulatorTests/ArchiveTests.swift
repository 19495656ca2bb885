import Consensus
import Supervision
import TestSupport
import Testing

@testable import Simulator

/// The WAL archive through failovers (protocol: Archive).
@Suite struct ArchiveTests {
    enum Loss: CaseIterable { case primary, agentOfPrimary, everyAgent, everything }

    private let everyone: [MemberID] = ["a", "b", "c", "d", "e"]

    /// A cluster whose archive has been failing for half a minute.
    private func withFailingArchive() -> Cluster {
        let cluster = Cluster(5, lease: .seconds(2)) { ($0.synchronousMode, $0.archives) = (.quorum, true) }
        #expect(cluster.run(within: .seconds(60)) { $0.isWhole } != nil)
        cluster.run(for: .seconds(25))
        cluster.world.archive.failsUntil = cluster.now + .seconds(3600)
        cluster.run(for: .seconds(30))
        return cluster
    }

    private func failOver(_ cluster: Cluster) throws -> MemberID {
        let former = try #require(cluster.primary)
        cluster.crash(former)
        try #require(cluster.run(within: .seconds(30)) { $0.primary != nil } != nil)
        return former
    }

    private func expectRestorable(_ cluster: Cluster, sourceLocation: SourceLocation = #_sourceLocation)
        throws
    {
        cluster.world.archive.failsUntil = .zero
        try #require(cluster.run(within: .seconds(60)) { $0.primary != nil } != nil)
        let primary = try #require(cluster.primary)
        let log = try #require(cluster.machine(primary).postgres.directory?.log)
        cluster.run(for: .seconds(40))
        #expect(cluster.world.firstHole(in: log, before: log.end) == nil, sourceLocation: sourceLocation)
        #expect(cluster.world.archive.givenUp.isEmpty, sourceLocation: sourceLocation)
        #expect(cluster.violation == nil, "\(cluster.traceTail)", sourceLocation: sourceLocation)
    }

    @Test func theNewPrimaryArchivesWhatTwoLostOnesLeft() throws {
        let cluster = withFailingArchive()
        _ = try failOver(cluster)
        cluster.run(for: .seconds(30))
        _ = try failOver(cluster)
        cluster.run(for: .seconds(30))
        try expectRestorable(cluster)
    }

    @Test(.tags(.longSweep), arguments: Loss.allCases, [400, 1500])
    func aLossWhileItCatchesUpIsSurvived(_ loss: Loss, _ moment: Int) throws {
        let cluster = withFailingArchive()
        let former = try failOver(cluster)
        cluster.world.archive.failsUntil = .zero
        cluster.run(for: .milliseconds(moment))
        let (primary, left) = (try #require(cluster.primary), everyone.filter { $0 != former })
        switch loss {
        case .primary: cluster.crash(primary)
        case .agentOfPrimary, .everyAgent:
            let agents = loss == .everyAgent ? left : [primary]
            agents.forEach(cluster.killAgent)
            agents.forEach(cluster.startAgent)
        case .everything:
            left.forEach(cluster.crash)
            left.forEach(cluster.boot)
        }
        try expectRestorable(cluster)
    }

    @Test func aClonedPrimaryFetchesWhatItNeverHad() throws {
        let cluster = withFailingArchive()
        let primary = try #require(cluster.primary)
        let target: MemberID = primary == "a" ? "b" : "a"
        let clones = cluster.clones
        cluster.ask(.reinitialize(target), of: primary)
        try #require(cluster.run(within: .seconds(60)) { $0.clones > clones && $0.isWhole } != nil)
        cluster.run(for: .seconds(5))
        cluster.switchover(to: target, at: primary)
        try #require(cluster.run(within: .seconds(60)) { $0.primary == target && $0.isWhole } != nil)
        try expectRestorable(cluster)
    }

    @Test func membersLetGoOfWhatIsArchived() throws {
        let cluster = withFailingArchive()
        let held = cluster.world.machines.compactMap { $0.postgres.directory?.files.oldest }
        try expectRestorable(cluster)
        let now = cluster.world.machines.compactMap { $0.postgres.directory?.files.oldest }
        #expect(now.count == 5 && now.allSatisfy { oldest in held.allSatisfy { oldest > $0 } })
    }
}
