import Glibc
import Platform
import TestSupport
import Testing

/// See docs/internals/suspension.md.
extension GuardTests {
    private struct Suspended {
        let node: GuardedPostgres
        let client: GuardSession
        let postmaster: Int32
        let stoppedBy: Deadline

        init(
            within limit: Duration = .seconds(1), for length: Duration = .seconds(60),
            after prepare: (GuardedPostgres) throws -> Void = { _ in }
        ) throws {
            node = try GuardedPostgres(standby: false)
            client = try node.client()
            postmaster = try #require(try node.run(client, primaryUntil: inSeconds(60)).postmaster)
            try prepare(node)
            try client.expectDone(
                .arm(epoch: 2, deadline: inSeconds(1), then: .suspend(within: limit, for: length)))
            let state = try client.expectEvent(.fenced(reason: "suspended"))
            #expect(state.isSuspended && state.epoch == 2 && state.suspensionEnd == state.deadline + length)
            stoppedBy = inSeconds(1.2)
        }

        func settle() throws {
            waitUntil("the guard has had its time") { stoppedBy.isPast }
            try #require(try client.expectDone(.state).isSuspended)
        }

        func expectKilled(_ reason: String?) throws {
            if let reason { _ = try client.expectEvent(.fenced(reason: reason)) }
            let state = try client.expectEvent(.killed)
            #expect(state.exit?.code == -SIGKILL && state.epoch == nil && !state.isSuspended)
            #expect(try node.processes.isEmpty)
        }
    }

    @Test func busyAndForkingProcessesAreSuspendedAndOnlyALaterEpochWakesThem() throws {
        var busy: ChildProcess?
        let scene = try Suspended { node in
            busy = try node.startBusySessions(30)
            _ = try node.query("COPY (SELECT WHERE false) TO PROGRAM 'while :; do (echo >> forks); done &'")
        }
        let (node, client) = (scene.node, scene.client)
        try scene.settle()
        let (since, forks) = (WallClock.now(), Files.size(of: node.directory.file("data/forks")))
        try client.expectRefused(.renew(epoch: 2, deadline: inSeconds(60)), "over")
        try client.expectRefused(.arm(epoch: 2, deadline: inSeconds(60)), "over")
        try client.expectRefused(.arm(epoch: 3, deadline: BootClock.now()), "late")
        try client.expectRefused(.disarm(epoch: 2), "writable")
        #expect(throws: (any Error).self) { try node.query("SELECT 1", seconds: 0.5) }
        #expect(forks != nil && Files.size(of: node.directory.file("data/forks")) == forks)
        let (from, to) = (WallClock.iso8601(since), WallClock.iso8601(WallClock.now()))

        let woken = try client.expectDone(.arm(epoch: 3, deadline: inSeconds(60)))
        #expect(!woken.isSuspended && woken.suspensionEnd == nil && woken.postmaster == scene.postmaster)
        try waitUntil("all run") { try node.processes.allSatisfy { $0.state != "T" } }
        #expect(try node.query("SELECT count(*) FROM writes WHERE at BETWEEN '\(from)' AND '\(to)'") == "0")
        try waitUntil("the sessions go on") { try node.query("SELECT max(at) > '\(to)' FROM writes") == "t" }
        _ = try client.request(.kill, timeout: .seconds(20))
        _ = busy?.wait(until: inSeconds(20))
    }

    @Test(arguments: [true, false]) func aStraySIGCONTEndsInAKill(toPostmaster: Bool) throws {
        let scene = try Suspended()
        try scene.settle()
        let child = try #require(try scene.node.processes.first { $0.pid != scene.postmaster })
        kill(toPostmaster ? scene.postmaster : child.pid, SIGCONT)
        try scene.expectKilled("continued")
    }

    @Test func aProcessThatRunsAgainIsNotStoppedASecondTime() throws {
        let scene = try Suspended(within: .seconds(8))
        let walked = inSeconds(5)
        waitUntil("the guard has walked several times") { walked.isPast }
        kill(scene.postmaster, SIGCONT)
        try scene.expectKilled("continued")
    }

    @Test func aSuspensionEndsInAKill() throws {
        try Suspended(for: .seconds(2)).expectKilled("suspension-over")
    }

    @Test func aSuspendedPostgresIsNotWokenForAStop() throws {
        let scene = try Suspended()
        #expect(try scene.client.expectDone(.stop(.fast, boundMilliseconds: 60_000)).ending == .kill)
        try scene.expectKilled(nil)
    }

    @Test(
        .requiresRoot, .enabled(if: Freezer.isAvailable, "needs the freezer cgroup"),
        arguments: [true, false])
    func onlyThePostmasterMayNotWaitInTheKernel(isPostmaster: Bool) throws {
        var freezer: Freezer?
        let scene = try Suspended { node in
            let pid = try node.query("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'")
            let checkpointer = try #require(Int32(pid).flatMap(ProcessTable.entry))
            freezer = try Freezer(isPostmaster ? checkpointer.parent : checkpointer.pid)
        }
        if isPostmaster {
            _ = try scene.client.expectEvent(.fenced(reason: "not-stopped"))
        } else {
            try scene.settle()
            _ = try scene.client.request(.kill, timeout: .seconds(20))
        }
        try freezer?.thaw()
        try scene.expectKilled(nil)
    }
}
