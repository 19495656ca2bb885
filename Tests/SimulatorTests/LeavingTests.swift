import Consensus
import Supervision
import Testing

@testable import Simulator

/// A release ends the cluster with its primary in place, or not at all (protocol: Leaving).
@Suite struct LeavingTests {
    private static let all: [MemberID] = ["a", "b", "c"]

    private func whole() -> Cluster {
        let cluster = Cluster(3, lease: .seconds(2)) { $0.synchronousMode = .quorum }
        expectWhole(cluster, within: .seconds(30))
        cluster.run(for: .seconds(1))
        return cluster
    }

    private func hasLeft(_ cluster: Cluster, _ member: MemberID) -> Bool {
        let machine = cluster.machine(member)
        return !machine.agent.process.isRunning && !machine.postgres.isAlive
            && machine.agent.durable.hard.committed?.document.isReleased == true
    }

    private func answer(to command: Command, at member: MemberID, _ cluster: Cluster) -> CommandAnswer? {
        var answer: CommandAnswer?
        cluster.world.ask(command, of: cluster.machine(member)) { answer = $0 }
        cluster.run(within: .seconds(6)) { _ in answer != nil }
        return answer
    }

    @Test func allAgentsEndAndOnlyThePrimaryIsNoStandby() throws {
        let cluster = whole()
        let primary = try #require(cluster.primary)
        let standby = try #require(Self.all.first { $0 != primary })
        #expect(answer(to: .release(dryRun: true), at: standby, cluster)?.target == primary)
        cluster.run(for: .seconds(2))
        #expect(cluster.isWhole)
        cluster.ask(.release(dryRun: false), of: standby)
        let left = cluster.run(within: .seconds(10)) { cluster in Self.all.allSatisfy { hasLeft(cluster, $0) }
        }
        #expect(left != nil, "\(cluster.traceTail)")
        #expect(
            Self.all.filter { cluster.machine($0).postgres.directory?.hasStandbySignal != true } == [primary])
        Self.all.forEach(cluster.startAgent)
        cluster.run(for: .seconds(10))
        #expect(Self.all.allSatisfy { hasLeft(cluster, $0) }, "an agent that starts again ends again")
        #expect(cluster.violation == nil && cluster.lostWrites == 0, "\(cluster.traceTail)")
    }

    @Test func aMemberThatIsAwayMustReturnOrBeRemovedFirst() throws {
        let cluster = whole()
        let primary = try #require(cluster.primary)
        let away = try #require(Self.all.first { $0 != primary })
        cluster.crash(away)
        cluster.run(for: .seconds(15))
        let refusal = answer(to: .release(dryRun: false), at: primary, cluster)
        #expect(refusal?.verdict == .refused && refusal?.reason?.contains("member remove \(away)") == true)
        #expect(cluster.primary == primary)
    }

    enum Loss: CaseIterable { case primary, agentOfPrimary, linksOfPrimary, standby, everything }

    @Test(arguments: Loss.allCases)
    func aLossAtAnyMomentLeavesOnePrimary(_ loss: Loss) throws {
        for moment in [1, 2, 3, 5, 8, 40, 250] {
            let cluster = whole()
            let primary = try #require(cluster.primary)
            cluster.ask(.release(dryRun: false), of: primary)
            cluster.run(for: .milliseconds(moment))
            switch loss {
            case .primary: cluster.crash(primary)
            case .agentOfPrimary: cluster.killAgent(primary)
            case .linksOfPrimary: cluster.isolate(primary)
            case .standby: cluster.crash(primary == "c" ? "b" : "c")
            case .everything: Self.all.forEach(cluster.crash)
            }
            cluster.run(for: .seconds(8))
            cluster.heal()
            Self.all.forEach(cluster.boot)
            if loss == .agentOfPrimary { cluster.startAgent(primary) }
            cluster.run(for: .seconds(15))
            #expect(
                cluster.violation == nil && cluster.lostWrites == 0, "at \(moment) ms: \(cluster.traceTail)")
            guard cluster.document?.isReleased == true else {
                expectWhole(cluster, within: .seconds(30))
                continue
            }
            // A member that missed the commit waits without a majority, and is released by hand.
            #expect(cluster.primary == nil && cluster.document?.primary?.member == primary, "at \(moment) ms")
        }
    }

    @Test func aScheduledCommandOutlivesAFailoverAndIsTakenOnce() throws {
        let cluster = whole()
        let old = try #require(cluster.primary)
        let command = ScheduledCommand(.switchover, at: 100, member: old)
        func verdict(_ change: ScheduleChange) -> CommandAnswer.Verdict? {
            cluster.run(for: .seconds(1))
            return cluster.primary.flatMap { answer(to: .schedule(change: change), at: $0, cluster)?.verdict }
        }
        #expect(verdict(.add(command: command)) == .accepted)
        #expect(verdict(.add(command: ScheduledCommand(.switchover, at: 50, member: nil))) == .refused)
        #expect(verdict(.add(command: ScheduledCommand(.restart, at: 50, member: "x"))) == .refused)
        #expect(verdict(.add(command: ScheduledCommand(.restart, at: 50, member: "b"))) == .accepted)
        #expect(verdict(.abort(kind: .restart, member: "c")) == .refused)
        cluster.crash(old)
        cluster.run(for: .seconds(15))
        #expect(cluster.document?.scheduled.map(\.at) == [50, 100])
        #expect(verdict(.take(command: command)) == .accepted)
        #expect(verdict(.take(command: command)) == .refused)
        #expect(verdict(.abort(kind: .restart, member: nil)) == .accepted)
        cluster.run(for: .seconds(1))
        #expect(cluster.document?.scheduled == [])
    }
}
