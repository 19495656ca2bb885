import Config
import Consensus
import Glibc
import Platform
import TestSupport
import Testing

@testable import Supervision
@testable import matriarchd

/// The agent's calls of a hook that hangs, fails or takes its time, without a cluster.
@Suite struct HookCallTests {
    @Test func aHookThatHangsIsKilledAndThePromotionGoesOn() throws {
        let caller = try Caller(timeout: .milliseconds(100))
        var promotions = 0
        caller.hooks.precede(term: 1) { promotions += 1 }
        caller.run { caller.problem?.cause.contains("`before-promote`, the hook timed out") == true }
        #expect(promotions == 1 && caller.calls == [])
        caller.hooks.reload(caller.configuration)
        #expect(caller.problem == nil)
    }

    @Test func aHookThatComesByAReloadIsToldTheRoleOnce() throws {
        let caller = try Caller()
        defer { caller.loop.discardPendingWork() }
        var without = caller.configuration
        without.hookCommand = nil
        for configuration in [without, caller.configuration, caller.configuration] {
            caller.hooks.reload(configuration)
            caller.hooks.note(.primary, term: 1)
        }
        caller.hooks.finish { caller.loop.stop() }
        caller.loop.run()
        #expect(caller.calls == ["role primary"])
    }

    @Test func anAlarmIsToldWhileACallAboutTheRoleTakesItsTime() throws {
        let caller = try Caller()
        caller.hooks.note(.replica, term: 1)
        caller.raise("postgres-hung")
        caller.run { caller.calls.count == 2 }
        #expect(caller.calls == ["alarm postgres-hung text", "role replica"])
    }

    @Test func aFailedAlarmIsAProblemAndIsSentLaterBeforeItsEnd() throws {
        let caller = try Caller()
        try caller.place.write("", to: "broken")
        caller.raise("cut-off")
        caller.run { caller.problem != nil }
        #expect(caller.problem?.cause.contains("`alarm cut-off`") == true)
        #expect(caller.problem?.text.contains("secret") == false)
        caller.raise("cut-off", level: .notice)
        let next = try Caller()
        next.hooks.inherit(caller.hooks.undelivered)
        unlink(caller.place.file("broken"))
        for agent in [caller, next] {
            agent.run { agent.calls.count == 2 && agent.problem == nil }
            #expect(
                agent.calls.map { $0.prefix { $0 != ":" } }
                    == ["alarm", "resolved"].map { "\($0) cut-off text [sent late" })
        }
    }

    @Test func aFailedRoleIsNotRepeatedAfterTheRoleHasChanged() throws {
        let caller = try Caller()
        try caller.place.write("", to: "broken")
        caller.hooks.note(.primary, term: 1)
        caller.run { caller.problem != nil }
        unlink(caller.place.file("broken"))
        caller.hooks.note(MemberRole.none, term: 1)
        let retry = Deadline.after(HookProgram.pause(after: 1) + .milliseconds(500))
        caller.run { caller.problem == nil && retry.isPast }
        #expect(caller.calls == ["role none"])
    }

    @Test func aCallThatAlwaysFailsHoldsUpNoOtherAlarm() throws {
        var queue = AlarmCallQueue()
        func add(_ id: String, isEnd: Bool = false) -> HookCall? {
            let call = HookCall(isEnd: isEnd, kind: id, text: "", member: "", id: id, term: 1)
            return queue.add(AlarmCallQueue.Entry(call: call, queued: "then"))
        }
        _ = add("a", isEnd: true)
        queue.finished(try #require(queue.next(at: .zero)), failure: "failed", at: .zero)
        #expect(queue.next(at: .zero) == nil && queue.nextDue == Instant.zero + .seconds(5))
        for id in ["b", "a"] {
            _ = add(id)
            let entry = try #require(queue.next(at: .zero))
            #expect(entry.call.name == "alarm \(id)")
            queue.finished(entry, failure: id == "b" ? "failed" : nil, at: .zero)
        }
        #expect(queue.entries.map(\.call.name) == ["alarm b"])
        #expect((1...AlarmCallQueue.capacity).compactMap { add("\($0)") }.map(\.name) == ["alarm b"])
    }
}

/// Hooks on a loop of their own, with a program that writes down what it was called for once it is done.
private final class Caller {
    private static let program = """
        #!/bin/sh
        cd "$(dirname "$0")"
        if [ -e broken ]; then echo "the secret is wrong"; exit 1; fi
        case "$*" in
            before-promote) sleep 30 ;;
            "role replica") until grep -qs ^alarm calls; do sleep 0.01; done ;;
        esac
        echo "$*" >> calls

        """

    let loop: EventLoop
    let hooks: Hooks
    let place: TemporaryDirectory
    let configuration: Configuration
    private(set) var problem: Problem?

    init(timeout: Duration = .seconds(60)) throws {
        loop = try EventLoop()
        place = try TemporaryDirectory("hooks")
        var configuration = Configuration.standard
        (configuration.hookCommand, configuration.hookTimeout) = (
            try place.write(Self.program, to: "hook"), timeout
        )
        chmod(place.file("hook"), 0o755)
        self.configuration = configuration
        hooks = try Hooks(configuration, loop: loop)
        hooks.onVerdict = { [unowned self] in problem = $0 }
    }

    func raise(_ kind: String, level: EventRecord.Level = .alarm) {
        var event = EventRecord(at: .zero, term: 1, member: "a", kind: kind, level: level, text: "text")
        event.alarm = Problem.Key(kind: kind)
        hooks.note(event)
    }

    /// Runs the loop until `condition` holds.
    func run(until condition: @escaping () -> Bool, sourceLocation: SourceLocation = #_sourceLocation) {
        let deadline = Deadline.after(.seconds(60))
        func look() {
            if condition() || deadline.isPast { return loop.stop() }
            loop.after(.milliseconds(10), look)
        }
        loop.after(.zero, look)
        loop.run()
        #expect(condition(), sourceLocation: sourceLocation)
    }

    var calls: [String] { ((try? place.read("calls")) ?? "").split(separator: "\n").map(String.init) }
}
