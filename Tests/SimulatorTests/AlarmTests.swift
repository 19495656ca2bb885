import Consensus
import TestSupport
import Testing

@testable import Simulator
@testable import Supervision

/// What the hook hears (docs/internals/problems.md).
@Suite struct AlarmTests {
    private func whole(_ size: Int = 3, seed: UInt64 = 1, _ change: (inout Options) -> Void = { _ in })
        throws -> (Cluster, MemberID, [MemberID])
    {
        let cluster = Cluster(size, seed: seed) { options in
            options.synchronousMode = .automatic
            change(&options)
        }
        expectWhole(cluster, within: .seconds(120))
        cluster.run(for: .seconds(10))
        cluster.forgetGaps()
        let primary = try #require(cluster.primary)
        return (cluster, primary, try #require(cluster.document).members.map(\.id).filter { $0 != primary })
    }

    private func settle(_ cluster: Cluster) {
        expectWhole(cluster, within: .seconds(120))
        cluster.run(for: .seconds(60))
    }

    @Test func aLossIsToldOnceThroughAFailoverAndNewAgents() throws {
        let (cluster, primary, others) = try whole(5)
        let lost = others[3]
        cluster.crash(lost)
        cluster.run(for: .seconds(40))
        #expect(cluster.calls == ["alarm member-lost/\(lost)"])
        cluster.killPostmaster(primary)
        cluster.run(for: .seconds(30))
        for member in [primary] + others.prefix(3) {
            cluster.killAgent(member)
            cluster.startAgent(member)
        }
        cluster.run(for: .seconds(30))
        let alarms = try #require(cluster.explanation(by: others[0])?.alarms)
        #expect(alarms.map(\.key.description) == ["member-lost/\(lost)"])
        #expect(alarms.first?.ageMilliseconds ?? 0 > 95_000)
        cluster.boot(lost)
        settle(cluster)
        #expect(
            cluster.calls == [
                "alarm member-lost/\(lost)", "alarm failover/\(primary)", "resolved member-lost/\(lost)",
            ])
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func aLostQuorumIsOneAlarmAndItsDowntimeIsWhole(
        seed: UInt64
    ) throws {
        let (cluster, primary, others) = try whole(seed: seed)
        let (first, survivor) = (others[Int(seed % 2)], others[1 - Int(seed % 2)])
        cluster.crash(first)
        cluster.run(for: .seconds(40))
        cluster.crash(primary)
        cluster.run(for: .seconds(70))
        #expect(cluster.explanation(by: survivor)?.alarms?.map(\.kind) == ["no-quorum"])
        for member in [first, primary] { cluster.boot(member) }
        settle(cluster)
        let states = ["member-lost/\(first)", "no-quorum/\(survivor)"]
        let expected = states.map { "alarm \($0)" } + states.map { "resolved \($0)" }
        #expect(cluster.calls.filter { !$0.contains("failover") }.sorted() == expected)
        try cluster.expectTrueDowntime()
    }

    @Test(arguments: ["machine", "agent", "postmaster", "disk", "network"])
    func theDowntimeIsWhatClientsSaw(ofLost part: String) throws {
        let (cluster, primary, _) = try whole()
        switch part {
        case "machine": cluster.crash(primary)
        case "agent": cluster.killAgent(primary)
        case "postmaster": cluster.killPostmaster(primary)
        case "disk": cluster.hangStorage(primary)
        default: cluster.isolate(primary)
        }
        cluster.run(for: .seconds(40))
        #expect(cluster.calls.count { $0 == "alarm failover/\(primary)" } == 1)
        try cluster.expectTrueDowntime(isLowerBound: part == "agent")
    }

    @Test(.tags(.longSweep)) func aMemberThatWasShutDownIsAnAlarmOnlyAfterAnHour() throws {
        let (cluster, primary, others) = try whole()
        cluster.ask(.stop, of: primary)
        cluster.run(for: .seconds(60))
        others.forEach(cluster.killAgent)
        others.forEach(cluster.startAgent)
        cluster.run(for: .seconds(3400))
        #expect(cluster.calls == [])
        cluster.run(for: .seconds(200))
        cluster.startAgent(primary)
        settle(cluster)
        #expect(cluster.calls == ["alarm member-stopped/\(primary)", "resolved member-stopped/\(primary)"])
    }

    @Test(arguments: [true, false]) func aRebootOfAllIsAnAlarmOnlyIfItWasNotPlanned(isPlanned: Bool) throws {
        let (cluster, primary, others) = try whole()
        for member in others + [primary] where isPlanned {
            cluster.ask(.stop, of: member)
            cluster.run(for: .seconds(8))
        }
        (others + [primary]).forEach(cluster.crash)
        cluster.run(for: .seconds(100))
        (others + [primary]).forEach(cluster.boot)
        settle(cluster)
        #expect(cluster.calls == (isPlanned ? [] : ["alarm failover/\(primary)"]))
        let outage = try #require(cluster.outage)
        #expect(outage.isLowerBound && outage.reason?.contains("shut down") == isPlanned)
    }

    @Test func aPrimaryWithoutSynchronousStandbyIsAnAlarmUnlessThatWasShutDown() throws {
        let cluster = Cluster(2) { $0.synchronousMode = .quorum }
        settle(cluster)
        let primary = try #require(cluster.primary)
        let standby: MemberID = primary == "a" ? "b" : "a"
        cluster.ask(.stop, of: standby)
        cluster.run(for: .seconds(100))
        cluster.startAgent(standby)
        settle(cluster)
        #expect(cluster.calls == [])
        cluster.crash(standby)
        cluster.run(for: .seconds(40))
        #expect(cluster.calls == ["alarm durability", "alarm member-lost/\(standby)"])
        let alarms = cluster.explanation(by: primary)?.alarms
        #expect(alarms?.count == 1 && alarms?.unfolded.map(\.kind) == ["member-lost", "durability"])
    }

    @Test func aCrashDuringAnotherMembersMaintenanceIsAnAlarm() throws {
        let (cluster, old, _) = try whole()
        cluster.ask(.stop, of: old)
        cluster.run(for: .seconds(30))
        let primary = try #require(cluster.primary)
        cluster.killPostmaster(primary)
        cluster.run(for: .seconds(30))
        #expect(cluster.calls == ["alarm failover/\(primary)"])
    }

    @Test(arguments: [true, false]) func theAlarmsOfALostMachineEnd(isReplaced: Bool) throws {
        let (cluster, primary, others) = try whole()
        let lost = others[0]
        cluster.hangPostmaster(lost)
        cluster.run(for: .seconds(30))
        cluster.crash(lost)
        cluster.run(for: .seconds(30))
        if isReplaced {
            cluster.replace(lost)
            cluster.boot(lost)
        } else {
            cluster.ask(.removeMember(lost), of: primary)
        }
        cluster.run(for: .seconds(120))
        let ids = ["member-lost/\(lost)", "postgres-hung/\(lost)"]
        #expect(cluster.calls.sorted() == ids.map { "alarm \($0)" } + ids.map { "resolved \($0)" })
    }

    @Test(arguments: [true, false]) func aStopThatHangsIsAnAlarm(ofPrimary: Bool) throws {
        let (cluster, primary, others) = try whole()
        let member = ofPrimary ? primary : others[0]
        cluster.hangStorage(member)
        cluster.ask(.stop, of: member)
        cluster.run(for: .seconds(60))
        #expect(cluster.calls.contains("alarm postgres-hung/\(member)"), "\(cluster.calls)")
    }

    @Test func aStandbyWithoutItsGuardIsDown() throws {
        let (cluster, _, others) = try whole()
        let machine = try #require(cluster.world.machine(others[0]))
        machine.guardian.die()
        cluster.run(for: .seconds(60))
        #expect(cluster.calls == ["alarm member-down/\(others[0])"])
    }

    @Test func theDowntimeOfAStallBeginsWithItsLastCommit() throws {
        let (cluster, primary, others) = try whole { $0.suspendsPrimary = true }
        let machines = others.compactMap(cluster.world.machine)
        for machine in machines { machine.pause(clockToo: false) }
        // The simulated write probe waits for the disk, and not for standbys.
        cluster.hangStorage(primary)
        cluster.run(for: .seconds(8))
        cluster.hangStorage(primary, false)
        for machine in machines { machine.resume(clockToo: false) }
        cluster.run(for: .seconds(10))
        try cluster.expectTrueDowntime()
    }

    @Test func aHealthyPrimaryThatLosesItsMajorityIsNotBlamed() throws {
        let (cluster, primary, others) = try whole { $0.suspendsPrimary = true }
        others.forEach(cluster.crash)
        cluster.run(for: .seconds(90))
        others.forEach(cluster.boot)
        settle(cluster)
        #expect(!cluster.calls.contains { $0.contains("postgres-hung") }, "\(cluster.calls)")
        let failover = try #require(cluster.world.tally.told.last { $0.isOf(.failover) })
        #expect(
            failover.text.contains("\(primary) lost contact with a majority of the voters"), "\(failover)")
    }

    @Test(arguments: [true, false]) func aFreezeOfAllMachinesHasItsWholeDowntime(suspends: Bool) throws {
        let (cluster, primary, others) = try whole { $0.suspendsPrimary = suspends }
        let machines = ([primary] + others).compactMap(cluster.world.machine)
        for machine in machines { machine.pause(clockToo: false) }
        cluster.run(for: .seconds(14))
        for machine in machines { machine.resume(clockToo: false) }
        cluster.run(for: .seconds(30))
        try cluster.expectTrueDowntime()
        #expect(cluster.outage?.reason?.contains("\(primary) stalled") == true, "\(cluster.outage)")
        #expect(cluster.calls == ["alarm \(suspends ? "downtime" : "failover")/\(primary)"])
    }

    /// After a freeze, systemd's watchdog replaces every agent.
    @Test func newAgentsLearnTheDowntimeOfAFreezeFromTheGuard() throws {
        let (cluster, primary, others) = try whole { $0.suspendsPrimary = true }
        let machines = ([primary] + others).compactMap(cluster.world.machine)
        for machine in machines { machine.pause(clockToo: false) }
        cluster.run(for: .seconds(14))
        for machine in machines { machine.resume(clockToo: false) }
        ([primary] + others).forEach(cluster.killAgent)
        ([primary] + others).forEach(cluster.startAgent)
        cluster.run(for: .seconds(30))
        try cluster.expectTrueDowntime()
    }

    @Test func aPauseOfThePrimarysAgentAloneIsNoInterruption() throws {
        let (cluster, primary, _) = try whole()
        let before = cluster.world.tally.told.count
        let agent = try #require(cluster.world.machine(primary)).agent.process
        agent.pause()
        cluster.run(for: .milliseconds(3200))
        cluster.world.schedule.resume(agent)
        settle(cluster)
        #expect(cluster.primary == primary && cluster.world.tally.told.dropFirst(before).isEmpty)
    }

    @Test func aMemberThatStopsWithAFileThatCannotStartIsAnAlarmAtOnce() throws {
        let (cluster, primary, others) = try whole(5)
        let agent = try #require(cluster.world.machine(others[0])).agent
        var settings = try #require(agent.node).settings
        settings.startFailure = "unknown setting"
        agent.reload(settings)
        cluster.ask(.stop, of: others[0])
        cluster.run(for: .seconds(15))
        #expect(cluster.calls == ["alarm member-stopped/\(others[0])"])
        cluster.switchover(to: others[1], at: primary)
        cluster.run(for: .seconds(30))
        #expect(cluster.explanation(by: others[1])?.alarms?.first?.cause.contains("unknown setting") == true)
        cluster.startAgent(others[0])
        settle(cluster)
        #expect(cluster.calls == ["alarm", "resolved"].map { "\($0) member-stopped/\(others[0])" })
    }

    @Test func commitsThatStallAgainAreOneAlarm() throws {
        let (cluster, primary, _) = try whole()
        for _ in 1...3 {
            cluster.hangStorage(primary)
            cluster.run(for: .seconds(5))
            cluster.hangStorage(primary, false)
            cluster.run(for: .seconds(6))
            #expect(cluster.explanation(by: primary)?.alarms == [])
        }
        settle(cluster)
        #expect(cluster.calls == ["alarm writes-stuck/\(primary)", "resolved writes-stuck/\(primary)"])
        #expect(cluster.world.tally.told.last?.text.contains(#/after 3 interruptions; .* [56] s of/#) == true)
    }

    @Test func noMomentOfASwitchoverShowsAnAlarm() throws {
        let (cluster, primary, others) = try whole()
        cluster.switchover(to: others[0], at: primary)
        let shown = cluster.run(within: .seconds(10)) { cluster in
            ([primary] + others).contains { cluster.explanation(by: $0)?.alarms != [] }
        }
        #expect(shown == nil && cluster.primary == others[0] && cluster.calls == [])
    }

    @Test(arguments: [10, 60]) func aMembersOwnAlarmOutlivesItsAgent(hangTimeout: Int) throws {
        let (cluster, primary, others) = try whole { $0.hangTimeout = .seconds(hangTimeout) }
        cluster.hangPostmaster(others[0])
        cluster.run(for: .seconds(hangTimeout + 20))
        cluster.killAgent(others[0])
        cluster.startAgent(others[0])
        cluster.run(for: .seconds(hangTimeout + 35))
        #expect(cluster.explanation(by: primary)?.alarms?.map(\.kind) == ["postgres-hung"])
        cluster.killPostmaster(others[0])
        settle(cluster)
        let calls = cluster.calls.filter { !$0.contains("member-down") }
        #expect(calls == ["alarm postgres-hung/\(others[0])", "resolved postgres-hung/\(others[0])"])
    }
}

extension Cluster {
    fileprivate var calls: [String] {
        world.tally.told.compactMap { event in
            event.alarm.map { "\(event.level == .alarm ? "alarm" : "resolved") \($0)" }
        }
    }

    fileprivate var outage: Outage? { world.tally.told.compactMap(\.outage).last }

    fileprivate func expectTrueDowntime(isLowerBound: Bool = false) throws {
        let outage = try #require(outage)
        #expect(
            outage.isLowerBound == isLowerBound && abs(outage.milliseconds - longestGap.milliseconds) <= 1000,
            "\(outage) \(longestGap)")
    }
}
