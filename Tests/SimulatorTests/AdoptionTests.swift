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

    private func adopting(_ standby: Standby) -> Cluster {
        let cluster = Cluster(1, lease: .seconds(2)) { $0.synchronousMode = .quorum }
        let (primary, own) = logs(standby, cluster.world)
        cluster.machine("a").adopt(primary, asStandby: false)
        for (member, log) in [("b", own), ("c", primary)] as [(MemberID, Log)] {
            cluster.join(member)
            cluster.machine(member).adopt(log, asStandby: true)
        }
        return cluster
    }

    @Test(arguments: Standby.allCases)
    func aStandbyFollowsOrIsRewoundAndCanTakeOver(_ standby: Standby) {
        let cluster = adopting(standby)
        expectWhole(cluster, within: .seconds(40))
        #expect(cluster.lastCause == .founded)
        #expect(
            cluster.rewinds == standby.rewinds && cluster.clones == standby.clones, "\(cluster.traceTail)")
        cluster.run(for: .seconds(5))
        cluster.crash("a")
        cluster.run(for: .seconds(8))
        cluster.boot("a")
        expectWhole(cluster, within: .seconds(40))
        #expect(cluster.lostWrites == 0 && cluster.timeline("b") == 3 && cluster.clones == standby.clones)
    }

    @Test(arguments: ["a", "b"] as [MemberID])
    func aLossAtAnyMomentCostsNoClone(_ lost: MemberID) {
        for moment in stride(from: 400, through: 6000, by: 400) {
            let cluster = adopting(.onAnOlderTimeline)
            cluster.run(for: .milliseconds(moment))
            cluster.crash(lost)
            cluster.run(for: .seconds(1))
            cluster.boot(lost)
            expectWhole(cluster, within: .seconds(60))
            #expect(
                cluster.clones == 0 && cluster.systemIdentifier("b") == Machine.adoptedSystem,
                "at \(moment) ms")
        }
    }
}
