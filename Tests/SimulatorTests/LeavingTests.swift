import Consensus
import Supervision
import Testing

@testable import Simulator

/// A release ends the cluster with its primary in place, or not at all (protocol: Leaving).
@Suite struct LeavingTests {
    private static let all: [MemberID] = ["a", "b", "c"]

    private func whole() -> Herd {
        let herd = Herd(3, lease: .seconds(2)) { $0.synchronousMode = .quorum }
        expectWhole(herd, within: .seconds(30))
        herd.run(for: .seconds(1))
        return herd
    }

    private func hasLeft(_ herd: Herd, _ member: MemberID) -> Bool {
        let machine = herd.machine(member)
        return !machine.agent.process.isRunning && !machine.postgres.isAlive
            && machine.agent.durable.hard.committed?.document.isReleased == true
    }

    private func answer(to command: Command, at member: MemberID, _ herd: Herd) -> CommandAnswer? {
        var answer: CommandAnswer?
        herd.world.ask(command, of: herd.machine(member)) { answer = $0 }
        herd.run(within: .seconds(6)) { _ in answer != nil }
        return answer
    }

    @Test func allAgentsEndAndOnlyThePrimaryIsNoStandby() throws {
        let herd = whole()
        let primary = try #require(herd.primary)
        let standby = try #require(Self.all.first { $0 != primary })
        #expect(answer(to: .release(dryRun: true), at: standby, herd)?.target == primary)
        herd.run(for: .seconds(2))
        #expect(herd.isWhole)
        herd.ask(.release(dryRun: false), of: standby)
        let left = herd.run(within: .seconds(10)) { herd in Self.all.allSatisfy { hasLeft(herd, $0) } }
        #expect(left != nil, "\(herd.traceTail)")
        #expect(
            Self.all.filter { herd.machine($0).postgres.directory?.hasStandbySignal != true } == [primary])
        Self.all.forEach(herd.startAgent)
        herd.run(for: .seconds(10))
        #expect(Self.all.allSatisfy { hasLeft(herd, $0) }, "an agent that starts again ends again")
        #expect(herd.violation == nil && herd.lostWrites == 0, "\(herd.traceTail)")
    }

    @Test func aMemberThatIsAwayMustReturnOrBeRemovedFirst() throws {
        let herd = whole()
        let primary = try #require(herd.primary)
        let away = try #require(Self.all.first { $0 != primary })
        herd.crash(away)
        herd.run(for: .seconds(15))
        let refusal = answer(to: .release(dryRun: false), at: primary, herd)
        #expect(refusal?.verdict == .refused && refusal?.reason?.contains("member remove \(away)") == true)
        #expect(herd.primary == primary)
    }

    enum Loss: CaseIterable { case primary, agentOfPrimary, linksOfPrimary, standby, everything }

    @Test(arguments: Loss.allCases)
    func aLossAtAnyMomentLeavesOnePrimary(_ loss: Loss) throws {
        for moment in [1, 2, 3, 5, 8, 40, 250] {
            let herd = whole()
            let primary = try #require(herd.primary)
            herd.ask(.release(dryRun: false), of: primary)
            herd.run(for: .milliseconds(moment))
            switch loss {
            case .primary: herd.crash(primary)
            case .agentOfPrimary: herd.killAgent(primary)
            case .linksOfPrimary: herd.isolate(primary)
            case .standby: herd.crash(primary == "c" ? "b" : "c")
            case .everything: Self.all.forEach(herd.crash)
            }
            herd.run(for: .seconds(8))
            herd.heal()
            Self.all.forEach(herd.boot)
            if loss == .agentOfPrimary { herd.startAgent(primary) }
            herd.run(for: .seconds(15))
            #expect(herd.violation == nil && herd.lostWrites == 0, "at \(moment) ms: \(herd.traceTail)")
            guard herd.document?.isReleased == true else {
                expectWhole(herd, within: .seconds(30))
                continue
            }
            // A member that missed the commit waits without a majority, and is released by hand.
            #expect(herd.primary == nil && herd.document?.primary?.member == primary, "at \(moment) ms")
        }
    }

    @Test func aScheduledCommandOutlivesAFailoverAndIsTakenOnce() throws {
        let herd = whole()
        let old = try #require(herd.primary)
        let command = ScheduledCommand(.switchover, at: 100, member: old)
        func verdict(_ change: ScheduleChange) -> CommandAnswer.Verdict? {
            herd.run(for: .seconds(1))
            return herd.primary.flatMap { answer(to: .schedule(change: change), at: $0, herd)?.verdict }
        }
        #expect(verdict(.add(command: command)) == .accepted)
        #expect(verdict(.add(command: ScheduledCommand(.switchover, at: 50, member: nil))) == .refused)
        #expect(verdict(.add(command: ScheduledCommand(.restart, at: 50, member: "x"))) == .refused)
        #expect(verdict(.add(command: ScheduledCommand(.restart, at: 50, member: "b"))) == .accepted)
        #expect(verdict(.abort(kind: .restart, member: "c")) == .refused)
        herd.crash(old)
        herd.run(for: .seconds(15))
        #expect(herd.document?.scheduled.map(\.at) == [50, 100])
        #expect(verdict(.take(command: command)) == .accepted)
        #expect(verdict(.take(command: command)) == .refused)
        #expect(verdict(.abort(kind: .restart, member: nil)) == .accepted)
        herd.run(for: .seconds(1))
        #expect(herd.document?.scheduled == [])
    }
}
