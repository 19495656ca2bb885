import Consensus
import Supervision
import Testing

@testable import Simulator

/// Standbys of another manager keep their data where the primary's history allows (protocol: Adopted data).
@Suite struct AdoptionTests {
    enum Standby: CaseIterable {
        case level, onAnOlderTimeline, pastTheFork, promotedByMistake, onATimelineWhoseNumberIsUsedAgain

        var rewinds: Int { self == .pastTheFork || self == .promotedByMistake ? 1 : 0 }
        var clones: Int { self == .onATimelineWhoseNumberIsUsedAgain ? 1 : 0 }
    }

    /// The primary is on timeline 2.
    private func logs(_ standby: Standby, _ world: World) -> (primary: Log, standby: Log) {
        func grown(_ log: Log) -> Log {
            var log = log
            _ = world.wal.append(to: &log, bytes: 4000, write: nil)
            return log
        }
        let early = grown(world.wal.create(timeline: 1))
        let fork = grown(early)
        let primary = grown(world.wal.promote(fork, to: 2))
        switch standby {
        case .level: return (primary, primary)
        case .onAnOlderTimeline: return (primary, early)
        case .pastTheFork: return (primary, grown(fork))
        case .promotedByMistake: return (primary, grown(world.wal.promote(primary, to: 3)))
        case .onATimelineWhoseNumberIsUsedAgain: return (primary, world.wal.promote(early, to: 2))
        }
    }

    private func adopting(_ standby: Standby) -> Herd {
        let herd = Herd(1, lease: .seconds(2)) { $0.synchronousMode = .quorum }
        let (primary, own) = logs(standby, herd.world)
        herd.machine("a").adopt(primary, asStandby: false)
        for (member, log) in [("b", own), ("c", primary)] as [(MemberID, Log)] {
            herd.join(member)
            herd.machine(member).adopt(log, asStandby: true)
        }
        return herd
    }

    @Test(arguments: Standby.allCases)
    func aStandbyFollowsOrIsRewoundAndCanTakeOver(_ standby: Standby) {
        let herd = adopting(standby)
        expectWhole(herd, within: .seconds(40))
        #expect(herd.lastCause == .founded)
        #expect(herd.rewinds == standby.rewinds && herd.clones == standby.clones, "\(herd.traceTail)")
        herd.run(for: .seconds(5))
        herd.crash("a")
        herd.run(for: .seconds(8))
        herd.boot("a")
        expectWhole(herd, within: .seconds(40))
        #expect(herd.lostWrites == 0 && herd.timeline("b") == 3 && herd.clones == standby.clones)
    }

    @Test(arguments: ["a", "b"] as [MemberID])
    func aLossAtAnyMomentCostsNoClone(_ lost: MemberID) {
        for moment in stride(from: 400, through: 6000, by: 400) {
            let herd = adopting(.onAnOlderTimeline)
            herd.run(for: .milliseconds(moment))
            herd.crash(lost)
            herd.run(for: .seconds(1))
            herd.boot(lost)
            expectWhole(herd, within: .seconds(60))
            #expect(
                herd.clones == 0 && herd.systemIdentifier("b") == Machine.adoptedSystem, "at \(moment) ms")
        }
    }
}
