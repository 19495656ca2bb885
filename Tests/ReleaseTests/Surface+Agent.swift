import Config
import Consensus
import Control
import Glibc
import Platform
import TestSupport
import Testing

@testable import Supervision
@testable import matriarchd

/// The surface of `matriarchd`, without HTTP.
extension Surface {
    /// Those of the help that the parser takes.
    static var agentFlags: [String] {
        let usages = AgentArguments.options.map(\.usage) + ["--help", "-h", "--version"]
        let words = usages.map {
            $0.split(separator: " ").enumerated().map { $0 == 0 ? String($1) : "VALUE" }
        }
        return (words + Setting.all.map { ["--" + $0.key.replacing("_", with: "-"), "VALUE"] })
            .filter { (try? AgentArguments($0)) != nil }.map {
                "flag matriarchd " + $0.joined(separator: " ")
            }
    }

    static var settings: [String] {
        Setting.all.flatMap { setting in
            let fixed = setting.defaultDescription == nil ? setting.text(in: .standard) : ""
            let facts =
                ["variable \(setting.variable)"] + setting.defaultVariables.map { "default from $\($0)" }
                + (fixed.isEmpty ? [] : ["default \(fixed)"]) + words(of: setting).map { "takes \($0)" }
                + (setting.change == .shared ? ["for config set"] : [])
                + (setting.change == .reload ? ["for a reload"] : [])
            return ["setting \(setting.key)"] + facts.map { "setting \(setting.key): \($0)" }
        }
    }

    /// The words that a setting names as allowed and takes, unless it takes any word.
    private static func words(of setting: Setting) -> [String] {
        func takes(_ word: String) -> Bool {
            var configuration = Configuration.standard
            return configuration.take(word, for: setting) == nil
        }
        guard !takes("anyword") else { return [] }
        return setting.allowed.split { $0 == " " || $0 == "," }
            .map { String($0).replacing(#/=N$/#, with: "=1") }.filter {
                $0.first?.isLetter == true && takes($0)
            }
    }

    static var exitCodes: [String] {
        let meanings: [(String, ExitCode)] = [
            ("done", .done), ("refused", .refused), ("usage", .usage), ("agent not reachable", .unreachable),
            ("try again", .tryAgain), ("not permitted", .notPermitted), ("configuration", .configuration),
        ]
        return meanings.map { "exit-code matriarch \($1.rawValue): \($0)" }
            + ["exit-code matriarchd \(AgentProgram.configurationExit): configuration"]
    }

    static var signals: [String] {
        let names = [
            SIGHUP: "SIGHUP", SIGINT: "SIGINT", SIGTERM: "SIGTERM", SIGUSR1: "SIGUSR1", SIGUSR2: "SIGUSR2",
        ]
        return AgentProcess.handledSignals.map { "signal \(names[$0] ?? String($0))" }
    }

    static var peerQuestions: [String] {
        PeerRequests.all.map { "peer-question \($0.name)" }
    }

    /// What a real hook is called with.
    static func hookCalls() throws -> [String] {
        let place = try TemporaryDirectory("surface")
        let program = """
            #!/bin/sh
            echo "hook $*" >> "$0.calls"
            env | sed -n 's/^MATRIARCH_.*=\\(the-.*\\|4711\\)$/hook-variable &/p' >> "$0.calls"

            """
        var configuration = Configuration.standard
        configuration.hookCommand = try place.write(program, to: "hook")
        try #require(chmod(place.file("hook"), 0o755) == 0)
        configuration.hookTimeout = .seconds(120)
        (configuration.clusterName, configuration.nodeName) = ("the-cluster", "the-node")
        configuration.nodeAddress = "the-address"
        let loop = try EventLoop()
        let hooks = try Hooks(configuration, loop: loop)
        for level in [EventRecord.Level.alarm, .notice] {
            var event = EventRecord(
                at: .zero, term: 4711, member: "a", kind: "KIND", level: level, text: "TEXT")
            event.alarm = Problem.Key(kind: "KIND")
            hooks.note(event)
        }
        hooks.precede(term: 4711) {
            for role in [.primary] + TypeFacts.cases(of: MemberRole.self) { hooks.note(role, term: 4711) }
            hooks.finish { stopAfterAlarms() }
        }
        func stopAfterAlarms() {
            if (try? place.read("hook.calls"))?.contains("hook resolved") == true { return loop.stop() }
            loop.after(.milliseconds(10), stopAfterAlarms)
        }
        loop.run()
        return try place.read("hook.calls").split(separator: "\n").map(String.init)
    }

    static func eventKinds() -> [String] { EventKind.allRawValues.map { "event \($0)" } }
}
