import Config
import Glibc
import Platform
import Supervision
import TestSupport
import Testing

@testable import matriarchd

/// The agent's calls of a hook that hangs or takes its time, without a cluster.
@Suite struct HookCallTests {
    @Test func aHookThatHangsIsKilledAndWhatComesAfterHappens() throws {
        let caller = try Caller()
        var promotions = 0
        caller.hooks.precede(caller.configuration(.milliseconds(100)), term: 1) { promotions += 1 }
        caller.hooks.call(.role(.primary), caller.configuration(), term: 1) { caller.loop.stop() }
        caller.loop.run()
        #expect(promotions == 1)
        #expect(try caller.calls == ["role primary"], "what hangs writes only if it is left alone")
    }

    @Test func aHookThatComesByAReloadIsToldTheRoleOnce() throws {
        let caller = try Caller()
        defer { caller.loop.discardPendingWork() }
        var without = caller.configuration()
        without.hookCommand = nil
        for configuration in [without, caller.configuration(), caller.configuration()] {
            caller.hooks.note(.primary, configuration, term: 1)
        }
        caller.hooks.finish(caller.configuration()) { caller.loop.stop() }
        caller.loop.run()
        #expect(try caller.calls == ["role primary"])
    }

    @Test func anAlarmIsToldWhileACallAboutTheRoleTakesItsTime() throws {
        let caller = try Caller()
        caller.hooks.call(.role(.replica), caller.configuration(), term: 1) { caller.loop.stop() }
        let alarm = Hooks.HookEvent.alarm(kind: "postgres-hung", text: "a disk hangs")
        caller.hooks.call(alarm, caller.configuration(), term: 1)
        caller.loop.run()
        #expect(try caller.calls == ["alarm postgres-hung a disk hangs", "role replica"])
    }
}

/// Hooks on a loop of their own, with a program that writes down what it was called for once it is done.
private final class Caller {
    private static let program = """
        #!/bin/sh
        cd "$(dirname "$0")"
        case "$*" in
            before-promote) sleep 30 ;;
            "role replica") until grep -qs ^alarm calls; do sleep 0.01; done ;;
        esac
        echo "$*" >> calls

        """

    let loop: EventLoop
    let hooks: Hooks
    private let place: TemporaryDirectory

    init() throws {
        loop = try EventLoop()
        hooks = try Hooks(loop: loop)
        place = try TemporaryDirectory("hooks")
        chmod(try place.write(Self.program, to: "hook"), 0o755)
    }

    func configuration(_ timeout: Duration = .seconds(60)) -> Configuration {
        let machine = HostEnvironment(
            hostName: "pg1", addresses: [], postgresBinDirectories: [], environment: [:])
        var configuration = Configuration(machine: machine)
        configuration.hookCommand = place.file("hook")
        configuration.hookTimeout = timeout
        return configuration
    }

    var calls: [String] {
        get throws { try place.read("calls").split(separator: "\n").map(String.init) }
    }
}
