import Consensus
import TestSupport
import Testing

@testable import Simulator
@testable import Supervision

/// A machine runs out of something (docs/internals/resources.md).
@Suite struct ResourceTests {
    private static let lease = Duration.seconds(5)

    private func whole(seed: UInt64 = 1, isQuorum: Bool = true) throws -> (Cluster, Machine, [Machine]) {
        let cluster = Cluster(3, seed: seed) { $0.synchronousMode = isQuorum ? .automatic : .off }
        expectWhole(cluster, within: .seconds(120))
        cluster.run(for: .seconds(10))
        cluster.forgetGaps()
        let primary = cluster.machine(try #require(cluster.primary))
        return (cluster, primary, cluster.world.machines.filter { $0 !== primary })
    }

    private func alarms(_ cluster: Cluster) -> Set<String> {
        Set(cluster.world.tally.told.filter { $0.level == .alarm }.compactMap { $0.alarm?.description })
    }

    private func expectRecovery(_ cluster: Cluster) {
        for machine in cluster.world.machines { machine.repair() }
        expectWhole(cluster, within: .seconds(180))
        #expect(cluster.lostWrites == 0)
    }

    private func keepKilling(_ machines: [Machine], in cluster: Cluster, lifetime: Duration) {
        let end = cluster.now + .seconds(40)
        while cluster.now < end {
            for machine in machines {
                machine.agent.die()
                cluster.run(for: .milliseconds(100))
                machine.agent.start()
                cluster.run(for: lifetime)
            }
        }
    }

    @Test(arguments: [60, 300, 2000], [true, false])
    func aPrimaryThatKeepsLosingItsAgentHandsOver(milliseconds: Int, isQuorum: Bool) throws {
        let (cluster, primary, _) = try whole(seed: UInt64(milliseconds), isQuorum: isQuorum)
        keepKilling([primary], in: cluster, lifetime: .milliseconds(milliseconds))
        #expect(cluster.primary != nil && cluster.primary != primary.id)
        #expect(cluster.longestGap < Self.lease * 3)
        #expect(alarms(cluster).contains("restart-loop/\(primary.id)/agent"))
        expectRecovery(cluster)
    }

    @Test func aPrimaryStaysIfTheOtherAgentsCrashToo() throws {
        let (cluster, primary, others) = try whole()
        keepKilling(others + [primary], in: cluster, lifetime: .seconds(1))
        #expect(cluster.primary == primary.id && cluster.timeline(primary.id) == 1)
        expectRecovery(cluster)
    }

    @Test func connectionsThatHangForLackOfDescriptorsCauseNoFailover() throws {
        let (cluster, primary, _) = try whole()
        primary.resources.lacksDescriptors = true
        cluster.run(for: .seconds(60))
        #expect(cluster.primary == primary.id && cluster.longestGap < .seconds(1))
        #expect(alarms(cluster) == ["resource-exhausted/\(primary.id)/descriptors"])
    }

    @Test(arguments: [true, false]) func aBlockedLogIsLeftOnlyForOneThatWorks(isEverywhere: Bool) throws {
        let (cluster, primary, others) = try whole()
        for machine in [primary] + (isEverywhere ? others : []) { machine.resources.isLogBlocked = true }
        cluster.run(for: .seconds(40))
        #expect((cluster.primary == primary.id) == isEverywhere && cluster.primary != nil)
        #expect(alarms(cluster).contains("resource-exhausted/\(primary.id)/log"))
        expectRecovery(cluster)
    }

    @Test(arguments: [true, false]) func aFaultThatEndsEverywhereCausesNoFailover(isLog: Bool) throws {
        let (cluster, primary, others) = try whole()
        func set(_ machines: [Machine], _ isFaulty: Bool) {
            for machine in machines {
                if isLog {
                    machine.resources.isLogBlocked = isFaulty
                } else {
                    machine.dropLargePackets(isFaulty)
                }
            }
        }
        set(others + [primary], true)
        cluster.run(for: .seconds(isLog ? 20 : 4))
        set(others, false)
        cluster.run(for: .seconds(3))
        set([primary], false)
        cluster.run(for: .seconds(40))
        #expect(cluster.primary == primary.id && cluster.timeline(primary.id) == 1)
    }

    @Test(arguments: [true, false]) func aSwitchoverDoesNotDelayTheFailoverFromItsPrimary(isKilled: Bool)
        throws
    {
        let (cluster, primary, others) = try whole()
        primary.dropLargePackets(true)
        cluster.switchover(to: others[0].id, at: primary.id)
        // The checkpoint takes a while, so the switchover is still being prepared.
        primary.resources.isLogBlocked = true
        cluster.run(for: .seconds(1))
        if isKilled { cluster.killPostmaster(primary.id) }
        #expect(cluster.run(within: Self.lease * 2) { ($0.primary ?? primary.id) != primary.id } != nil)
        expectRecovery(cluster)
    }

    @Test func aSwitchoverLeavesABlockedLog() throws {
        let (cluster, primary, others) = try whole(isQuorum: false)
        primary.resources.isLogBlocked = true
        cluster.switchover(to: others[0].id, at: primary.id)
        #expect(cluster.run(within: .seconds(15)) { $0.primary == others[0].id } != nil)
        expectRecovery(cluster)
    }

    @Test func aSwitchoverFromABlockedLogKeepsCommitsThatTheTargetLacks() throws {
        let (cluster, primary, others) = try whole(isQuorum: false)
        primary.resources.isLogBlocked = true
        cluster.run(for: .seconds(7))
        primary.dropLargePackets(true)
        cluster.run(for: .milliseconds(500))
        cluster.switchover(to: others[0].id, at: primary.id)
        let closed = cluster.run(within: .seconds(10)) { _ in primary.agent.node?.switchover.isClosed == true
        }
        #expect(closed != nil, "the switchover never reached its final flush")
        cluster.run(for: .seconds(30))
        #expect(primary.postgres.isWritable)
        #expect(primary.agent.node?.switchover.abandonedAt != nil)
        primary.resources.isLogBlocked = false
        primary.dropLargePackets(false)
        expectRecovery(cluster)
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func aPrimaryThatLosesLargePacketsIsReplaced(seed: UInt64)
        throws
    {
        let (cluster, primary, _) = try whole(seed: seed)
        primary.dropLargePackets(true)
        cluster.run(for: .seconds(60))
        #expect(cluster.primary != nil && cluster.primary != primary.id)
        #expect(cluster.longestGap < Self.lease * 2)
        #expect(
            alarms(cluster).filter { $0.hasSuffix("packet-size") } == [
                "resource-exhausted/\(primary.id)/packet-size"
            ])
        expectRecovery(cluster)
    }

    @Test(arguments: [true, false]) func largePacketsThatAreLostElsewhereCauseNoFailover(isEverywhere: Bool)
        throws
    {
        let (cluster, primary, others) = try whole()
        for machine in isEverywhere ? others : [others[0]] { machine.dropLargePackets(true) }
        cluster.run(for: .seconds(60))
        #expect(cluster.primary == primary.id && cluster.timeline(primary.id) == 1)
        #expect(alarms(cluster).contains("resource-exhausted/\(others[0].id)/packet-size"))
        expectRecovery(cluster)
    }

    @Test func anAsynchronousPrimaryKeepsTheWritesThatLostPacketsHoldBack() throws {
        let (cluster, primary, _) = try whole(isQuorum: false)
        primary.dropLargePackets(true)
        cluster.run(for: .seconds(60))
        #expect(cluster.primary == primary.id)
        expectRecovery(cluster)
    }
}
