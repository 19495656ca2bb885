import Consensus
import Supervision
import Testing

@testable import Simulator

/// Worlds in which replay, recovery and checkpoints take up to minutes. The best safe way is worked out from
/// the model, and never from what the agents say.
@Suite("A large, busy database")
struct LargeDatabaseTests {
    private struct Scene {
        let cluster: Cluster
        let primary: MemberID
        let standbys: [MemberID]
        var random: SeededRandom

        static let lease = Duration.seconds(5)

        init(seed: UInt64, mode: SyncQuorum.Mode = .quorum) throws {
            cluster = Cluster(3, seed: seed) { ($0.synchronousMode, $0.provesReadiness) = (mode, true) }
            expectWhole(cluster, within: .seconds(60))
            cluster.run(for: .seconds(8))
            let primary = try #require(cluster.primary)
            (self.primary, standbys) = (primary, ["a", "b", "c"].filter { $0 != primary })
            random = SeededRandom(seed: seed)
            postgres(primary).append(500 << 20, write: nil)
            cluster.run(for: .seconds(10))
            for member in standbys + [primary] { postgres(member).bulk = Bulk() }
            cluster.forgetGaps()
        }

        func postgres(_ member: MemberID) -> PostgresModel { cluster.machine(member).postgres }

        mutating func draw(_ seconds: Int...) -> Duration {
            .seconds(seconds.randomElement(using: &random) ?? 0)
        }

        /// Writes 60 MB, which the standbys need these times to replay.
        func load(taking times: [Duration]) {
            for (standby, time) in zip(standbys, times) {
                postgres(standby).bulk?.replayRate = 6e7 / (time / .seconds(1))
            }
            for _ in 1...60 { postgres(primary).append(1_000_000, write: nil) }
            cluster.run(for: .seconds(5))
            cluster.forgetGaps()
        }

        var quickestReplay: Duration { standbys.map { postgres($0).replayLeft }.min() ?? .zero }

        var forecast: Duration? {
            cluster.explanation(by: primary)?.losses.first?.downtimeSeconds.map { .seconds($0) }
        }

        func expectDowntime(atMost limit: Duration, sourceLocation: SourceLocation = #_sourceLocation) {
            cluster.run(for: .milliseconds(100))
            let before = cluster.acknowledgedWrites
            let took = cluster.run(within: .seconds(700)) { $0.acknowledgedWrites > before + 10 }
            #expect(
                took != nil && cluster.longestGap <= limit, "\(cluster.longestGap)",
                sourceLocation: sourceLocation)
            #expect(cluster.violation == nil && cluster.lostWrites == 0, sourceLocation: sourceLocation)
        }

        func line(of member: MemberID) -> StatusReport.MemberStatus? {
            let machine = cluster.machine(primary)
            return machine.agent.node?.status(at: machine.now).members.first { $0.name == member.name }
        }
    }

    @Test(arguments: 1...8 as ClosedRange<UInt64>)
    func afterACrashTheQuickerOfRecoveryAndReplayTakesTheWrites(_ seed: UInt64) throws {
        var scene = try Scene(seed: seed)
        let (recovery, times) = (scene.draw(5, 280, 280), [scene.draw(15, 60), scene.draw(15, 240)])
        scene.postgres(scene.primary).bulk?.redoTime = recovery
        scene.load(taking: times)
        let best = min(recovery, scene.quickestReplay)
        scene.cluster.killPostmaster(scene.primary)
        scene.expectDowntime(atMost: best + Scene.lease * 2)
    }

    @Test(arguments: 1...8 as ClosedRange<UInt64>)
    func theQuickerStandbyReplacesALostPrimaryInTheTimeThatWasSaid(_ seed: UInt64) throws {
        var scene = try Scene(seed: seed)
        let times = [scene.draw(1, 25, 50), .seconds(300)].shuffled(using: &scene.random)
        scene.load(taking: times)
        let (best, said) = (max(Scene.lease, scene.quickestReplay), try #require(scene.forecast))
        scene.cluster.crash(scene.primary)
        scene.expectDowntime(atMost: best + Scene.lease * 2)
        #expect((said / 2...said * 2).contains(scene.cluster.longestGap))
    }

    @Test(arguments: [0, 1])
    func aStandbyThatStillReplaysHoldsNoFailoverUp(_ index: Int) throws {
        let scene = try Scene(seed: 1)
        scene.postgres(scene.standbys[index]).bulk?.redoTime = .seconds(240)
        scene.cluster.killPostmaster(scene.standbys[index])
        scene.cluster.run(for: .seconds(10))
        #expect(scene.forecast != nil)
        scene.cluster.crash(scene.primary)
        scene.expectDowntime(atMost: Scene.lease + .seconds(3 + 2))
    }

    @Test(arguments: [SyncQuorum.Mode.quorum, .off])
    func oneThatAloneHoldsAWriteIsWaitedFor(_ mode: SyncQuorum.Mode) throws {
        let scene = try Scene(seed: 1, mode: mode)
        let (holder, other) = (scene.standbys[0], scene.standbys[1])
        scene.postgres(holder).bulk?.redoTime = .seconds(60)
        scene.cluster.cut(scene.primary, other)
        scene.cluster.run(for: .seconds(2))
        scene.cluster.crash(scene.primary)
        scene.cluster.run(for: .milliseconds(100))
        scene.cluster.killPostmaster(holder)
        scene.expectDowntime(atMost: .seconds(60) + Scene.lease * 2)
        #expect(scene.cluster.primary == holder)
    }

    @Test func standbysThatAreMinutesBehindAreNotReadyAndAreLeftAlone() throws {
        let scene = try Scene(seed: 1)
        let (standby, term) = (scene.standbys[0], scene.cluster.highestTerm)
        let life = scene.postgres(standby).postmaster.life
        scene.load(taking: [.seconds(150), .seconds(150)])
        #expect(scene.line(of: standby)?.notReady == [])
        scene.cluster.run(for: .seconds(35))
        #expect(scene.line(of: standby)?.notReady.map(\.check) == ["replay"])
        #expect((100...125).contains(try #require(scene.line(of: standby)?.replaySeconds)))
        scene.cluster.run(for: .seconds(60))
        #expect(scene.line(of: standby)?.notReady == [])
        #expect(scene.cluster.highestTerm == term && scene.postgres(standby).postmaster.life == life)
    }

    @Test(arguments: [0.4, 2], [SyncQuorum.Mode.quorum, .quorumStrict])
    func aSwitchoverDoesItsSlowWorkWhileClientsWrite(dirtying: Double, mode: SyncQuorum.Mode) throws {
        let scene = try Scene(seed: 1, mode: mode)
        scene.postgres(scene.primary).bulk?.checkpointTime = .seconds(90)
        scene.postgres(scene.primary).bulk?.dirtying = dirtying
        scene.cluster.switchover(to: scene.standbys[0], at: scene.primary)
        #expect(scene.cluster.run(within: .seconds(300)) { $0.primary == scene.standbys[0] } != nil)
        #expect(scene.postgres(scene.primary).directory?.stoppedCleanly == (dirtying < 1))
        scene.expectDowntime(atMost: Scene.lease)
        expectWhole(scene.cluster, within: .seconds(200))
        #expect(scene.cluster.lastCause == .switchover)
    }

    /// Planned work could leave clients alone in each of these worlds.
    @Test(arguments: 1...12 as ClosedRange<UInt64>)
    func maintenanceEndsInADrawnWorldAndCostsLessThanALostMachine(_ seed: UInt64) throws {
        var scene = try Scene(seed: seed, mode: seed.isMultiple(of: 3) ? .quorumStrict : .quorum)
        let (cluster, target, other) = (scene.cluster, scene.standbys[0], scene.standbys[1])
        for member in scene.standbys + [scene.primary] {
            var bulk = Bulk()
            (bulk.checkpointTime, bulk.dirtying) = (scene.draw(0, 5, 90), scene.random.chance(0.5) ? 0.2 : 2)
            (bulk.redoTime, bulk.cloneTime) = (scene.draw(0, 20, 120), scene.draw(0, 120))
            bulk.retention = 256 << 20
            scene.postgres(member).bulk = bulk
        }
        scene.load(taking: [scene.draw(1, 25), scene.draw(1, 120)])
        let life = scene.postgres(other).postmaster.life
        cluster.ask(
            scene.random.chance(0.5) ? .restartPostgres(other) : .reinitialize(other), of: scene.primary)
        #expect(
            cluster.run(within: .seconds(300)) { _ in scene.postgres(other).postmaster.life != life } != nil)
        expectWhole(cluster, within: .seconds(600))
        cluster.switchover(to: target, at: scene.primary)
        #expect(cluster.run(within: .seconds(400)) { $0.primary == target } != nil)
        expectWhole(cluster, within: .seconds(600))
        scene.expectDowntime(atMost: Scene.lease)
    }

    @Test func aSwitchoverIsAbortedDuringItsCheckpointAndBegunAgain() throws {
        let scene = try Scene(seed: 1)
        scene.postgres(scene.primary).bulk?.checkpointTime = .seconds(600)
        scene.cluster.switchover(to: scene.standbys[0], at: scene.primary)
        scene.cluster.run(for: .seconds(5))
        scene.cluster.ask(.callOff, of: scene.primary)
        scene.cluster.run(for: .seconds(1))
        scene.cluster.switchover(to: scene.standbys[1], at: scene.primary)
        #expect(scene.cluster.run(within: .seconds(30)) { $0.primary == scene.standbys[1] } != nil)
    }

    @Test func aCloneThatReplaysForLongerThanThePrimaryKeepsWALIsNotRepeated() throws {
        let scene = try Scene(seed: 1)
        let (cluster, member) = (scene.cluster, scene.standbys[0])
        for standby in scene.standbys { scene.postgres(standby).bulk?.replayRate = 1e8 }
        scene.postgres(scene.primary).bulk?.retention = 512 << 20
        scene.postgres(member).bulk?.cloneTime = .seconds(120)
        scene.postgres(member).bulk?.redoTime = .seconds(20)
        let clones = cluster.world.tally.clones
        cluster.ask(.reinitialize(member), of: scene.primary)
        for _ in 1...200 {
            scene.postgres(scene.primary).append(40 << 20, write: nil)
            cluster.run(for: .seconds(1))
        }
        #expect(cluster.world.tally.clones == clones + 1 && cluster.dataState(member) == .valid)
        scene.expectDowntime(atMost: Scene.lease)
    }

    @Test func aSwitchoverWaitsForATargetThatHasJustLostPower() throws {
        let scene = try Scene(seed: 1)
        let target = scene.standbys[0]
        scene.cluster.crash(target)
        scene.cluster.run(for: .seconds(3))
        scene.cluster.switchover(to: target, at: scene.primary)
        scene.cluster.run(for: .milliseconds(100))
        scene.cluster.boot(target)
        #expect(scene.cluster.run(within: .seconds(30)) { $0.primary == target } != nil)
        scene.expectDowntime(atMost: Scene.lease)
    }
}
