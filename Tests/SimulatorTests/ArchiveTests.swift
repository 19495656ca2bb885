import Consensus
import Supervision
import Testing

@testable import Simulator

/// The WAL archive through failovers (protocol: Archive).
@Suite struct ArchiveTests {
    enum Loss: CaseIterable { case primary, agentOfPrimary, everyAgent, everything }

    private let everyone: [MemberID] = ["a", "b", "c", "d", "e"]

    /// A cluster whose archive has been failing for half a minute.
    private func withFailingArchive() -> Herd {
        let herd = Herd(5, lease: .seconds(2)) { ($0.synchronousMode, $0.archives) = (.quorum, true) }
        #expect(herd.run(within: .seconds(60)) { $0.isWhole } != nil)
        herd.run(for: .seconds(25))
        herd.world.archive.failsUntil = herd.now + .seconds(3600)
        herd.run(for: .seconds(30))
        return herd
    }

    private func failOver(_ herd: Herd) throws -> MemberID {
        let former = try #require(herd.primary)
        herd.crash(former)
        try #require(herd.run(within: .seconds(30)) { $0.primary != nil } != nil)
        return former
    }

    private func expectRestorable(_ herd: Herd, sourceLocation: SourceLocation = #_sourceLocation) throws {
        herd.world.archive.failsUntil = .zero
        try #require(herd.run(within: .seconds(60)) { $0.primary != nil } != nil)
        let primary = try #require(herd.primary)
        let log = try #require(herd.machine(primary).postgres.directory?.log)
        herd.run(for: .seconds(40))
        #expect(herd.world.firstHole(in: log, before: log.end) == nil, sourceLocation: sourceLocation)
        #expect(herd.world.archive.givenUp.isEmpty, sourceLocation: sourceLocation)
        #expect(herd.violation == nil, "\(herd.traceTail)", sourceLocation: sourceLocation)
    }

    @Test func theNewPrimaryArchivesWhatTwoLostOnesLeft() throws {
        let herd = withFailingArchive()
        _ = try failOver(herd)
        herd.run(for: .seconds(30))
        _ = try failOver(herd)
        herd.run(for: .seconds(30))
        try expectRestorable(herd)
    }

    @Test(arguments: Loss.allCases, [400, 1500])
    func aLossWhileItCatchesUpIsSurvived(_ loss: Loss, _ moment: Int) throws {
        let herd = withFailingArchive()
        let former = try failOver(herd)
        herd.world.archive.failsUntil = .zero
        herd.run(for: .milliseconds(moment))
        let (primary, left) = (try #require(herd.primary), everyone.filter { $0 != former })
        switch loss {
        case .primary: herd.crash(primary)
        case .agentOfPrimary, .everyAgent:
            let agents = loss == .everyAgent ? left : [primary]
            agents.forEach(herd.killAgent)
            agents.forEach(herd.startAgent)
        case .everything:
            left.forEach(herd.crash)
            left.forEach(herd.boot)
        }
        try expectRestorable(herd)
    }

    @Test func aClonedPrimaryFetchesWhatItNeverHad() throws {
        let herd = withFailingArchive()
        let primary = try #require(herd.primary)
        let target: MemberID = primary == "a" ? "b" : "a"
        let clones = herd.clones
        herd.ask(.reinitialize(target), of: primary)
        try #require(herd.run(within: .seconds(60)) { $0.clones > clones && $0.isWhole } != nil)
        herd.run(for: .seconds(5))
        herd.switchover(to: target, at: primary)
        try #require(herd.run(within: .seconds(60)) { $0.primary == target && $0.isWhole } != nil)
        try expectRestorable(herd)
    }

    @Test func membersLetGoOfWhatIsArchived() throws {
        let herd = withFailingArchive()
        let held = herd.world.machines.compactMap { $0.postgres.directory?.files.oldest }
        try expectRestorable(herd)
        let now = herd.world.machines.compactMap { $0.postgres.directory?.files.oldest }
        #expect(now.count == 5 && now.allSatisfy { oldest in held.allSatisfy { oldest > $0 } })
    }
}
