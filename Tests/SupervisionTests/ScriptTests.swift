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
        #expect(stage.recorder.violations == [])
    }

    @Test(.tags(.sweep)) func eachRuleDecidesInAScriptAndIsMissedThere() throws {
        for rule in Rule.all {
            let witnesses = try ScriptCoverage.scripts(inWhichOneDecides: [rule])
            #expect(!witnesses.isEmpty, "no script in which \(rule.name) decides")
            let without = RulePhase.all.replacingRules { $0 === rule ? [] : [$0] }
            let isMissed = try witnesses.contains { script in
                let stage = Stage(phases: without)
                return try !script.holds { command in try stage.run(command) }
            }
            #expect(isMissed, "without \(rule.name) every script reads the same")
        }
    }
}
