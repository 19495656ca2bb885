import Glibc
import Simulator
import TestSupport
import Testing

@testable import Supervision

/// Behaviour as text: `Scripts/*.txt` hold what happens to one node, and the rules and effects that it leads
/// to.
@Suite struct ScriptTests {
    @Test(arguments: Script.all())
    func theTraceReadsAsWritten(_ script: Script) throws {
        let stage = Stage()
        if getenv("MATRIARCH_SAME") != nil { stage.digest = StepDigest() }
        defer { if let digest = stage.digest { print("digest of script \(script.name): \(digest)") } }
        try script.run { command in try stage.run(command) }
        #expect(stage.complaints == [])
    }

    @Test(.tags(.sweep)) func eachRuleDecidesInAScriptAndIsMissedThere() throws {
        var scripts: [String: [(script: Script, steps: Int)]] = [:]
        for script in Script.all() {
            let stage = Stage()
            var (steps, seen) = (0, Set<String>())
            _ = try script.holds { command in
                let text = try stage.run(command)
                steps += 1
                for rule in stage.recorder.everyone where seen.insert(rule).inserted {
                    scripts[rule, default: []].append((script, steps))
                }
                return text
            }
        }
        for rule in Rule.all {
            guard let witnesses = scripts[rule.name] else {
                Issue.record("no script in which \(rule.name) decides")
                continue
            }
            // A script is replayed up to its first difference, so the earliest decision goes first.
            let isMissed = try witnesses.sorted { $0.steps < $1.steps }.map(\.script).contains { script in
                let stage = Stage(table: Rule.all.filter { $0.name != rule.name })
                return try !script.holds { command in try stage.run(command) }
            }
            #expect(isMissed, "without \(rule.name) every script reads the same")
        }
    }
}
