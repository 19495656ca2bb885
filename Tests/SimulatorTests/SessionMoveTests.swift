import Consensus
import TestSupport
import Testing

@testable import Simulator
@testable import Supervision

/// Kept sessions in a switchover and a restart (docs/internals/sessions.md: A move).
@Suite struct SessionMoveTests {
    /// With a proxy member.
    private func whole(_ size: Int = 3, idle: Int = 400) throws -> (
        Cluster, primary: MemberID, proxy: MemberID
    ) {
        let proxy = World.names[size]
        let cluster = Cluster(size) { options in
            (options.keepsSessions, options.hasListeners, options.idleSessions) = (true, true, idle)
            (options.synchronousMode, options.drainTimeout, options.proxyMembers) = (
                .automatic, .seconds(5), [proxy]
            )
        }
        expectWhole(cluster, within: .seconds(120))
        cluster.join(proxy)
        cluster.run(for: .seconds(20))
        expectWhole(cluster, within: .seconds(60))
        return (cluster, try #require(cluster.primary), proxy)
    }

    private func begin(_ cluster: Cluster, isRestart: Bool, at primary: MemberID) {
        cluster.forgetGaps()
        isRestart
            ? cluster.ask(.restartPostgres(primary), of: primary) : cluster.switchover(to: nil, at: primary)
    }

    @Test(arguments: [(3, false, 0), (3, false, 8000), (3, true, 400), (1, true, 400)])
    func everySessionMovesAndIdleOnesLeaveFirst(size: Int, isRestart: Bool, idle: Int) throws {
        let (cluster, primary, _) = try whole(size, idle: idle)
        begin(cluster, isRestart: isRestart, at: primary)
        #expect(cluster.run(within: .seconds(90)) { $0.phase(of: primary) == .holding } != nil)
        #expect(cluster.proxies.allSatisfy { $0.attached == 0 })
        cluster.run(for: .seconds(20))
        expectWhole(cluster, within: .seconds(30))
        #expect(cluster.proxies.allSatisfy { $0.moves == 1 && $0.losses == 0 })
        #expect((cluster.primary == primary) == isRestart && cluster.longestGap < .seconds(3))
    }

    @Test(arguments: [true, false]) func onlyATransactionThatOutlastsTheDrainEnds(outlasts: Bool) throws {
        let (cluster, primary, proxy) = try whole()
        let model = try #require(cluster.world.machine(proxy)).proxy
        if outlasts { model.busyUntil = .never } else { model.awaitsHeldSession = true }
        begin(cluster, isRestart: false, at: primary)
        cluster.run(for: .seconds(30))
        #expect(cluster.proxies.allSatisfy { $0.losses == ($0 === model && outlasts ? 1 : 0) })
        #expect(cluster.primary != primary && cluster.violation == nil)
    }

    @Test func aSilentProxyIsWaitedForOnce() throws {
        let (cluster, primary, proxy) = try whole()
        begin(cluster, isRestart: false, at: primary)
        #expect(cluster.run(within: .seconds(30)) { $0.phase(of: primary) == .holding } != nil)
        cluster.crash(proxy)
        cluster.run(for: .seconds(20))
        #expect(cluster.proxies.count { $0.moves == 1 } == 3 && cluster.longestGap < .seconds(4))
    }

    @Test(
        .tags(.sweep),
        arguments: [
            ClientSessionHandover.Phase.counting, .surveying, .holding, .excusing, .draining, .sealing, .done,
        ],
        [false, true])
    func anyProcessMayBeLostInEachPhase(_ phase: ClientSessionHandover.Phase, isRestart: Bool) throws {
        for loss in ["agent", "postmaster", "guard", "machine", "other agent", "other machine", "proxy"] {
            let (cluster, primary, proxy) = try whole(idle: 100)
            let other: MemberID = primary == "a" ? "b" : "a"
            cluster.world.machine(other)?.proxy.awaitsHeldSession = true
            begin(cluster, isRestart: isRestart, at: primary)
            let end = cluster.now + .seconds(30)
            while cluster.phase(of: primary) != phase, cluster.now < end {
                cluster.run(for: .microseconds(500))
            }
            try #require(cluster.phase(of: primary) == phase)
            let victim = loss == "proxy" ? proxy : loss.hasPrefix("other") ? other : primary
            switch loss {
            case "agent", "other agent": cluster.killAgent(victim)
            case "postmaster": cluster.killPostmaster(victim)
            case "guard": cluster.killGuard(victim)
            default: cluster.crash(victim)
            }
            cluster.run(for: .seconds(1))
            if loss.hasSuffix("agent") { cluster.startAgent(victim) }
            cluster.run(for: .seconds(20))
            cluster.boot(victim)
            expectWhole(cluster, within: .seconds(120))
            #expect(cluster.lostWrites == 0 && cluster.phase(of: primary) == nil, "\(loss)")
        }
    }
}

extension Cluster {
    fileprivate var proxies: [ProxyModel] { world.machines.map(\.proxy) }

    fileprivate func phase(of member: MemberID) -> ClientSessionHandover.Phase? {
        world.machine(member)?.agent.node?.sessionMove?.phase
    }
}
