import TestSupport
import Testing

@testable import Supervision

/// The order of the rule table: it respects every precedence, and a table that does not is noticed.
@Suite struct RuleOrderTests {
    private static func position(of rule: Rule) throws -> Int {
        try #require(Rule.all.firstIndex { $0 === rule }, "\(rule.name) is not in the table")
    }

    @Test func theTableRespectsEachPrecedence() throws {
        for pair in RulePrecedence.all {
            #expect(
                try Self.position(of: pair.first) < Self.position(of: pair.second),
                "\(pair.first.name) must precede \(pair.second.name). Otherwise \(pair.otherwise).")
        }
    }

    @Test func eachAssumptionIsEnsuredBeforeItsPhase() throws {
        for phase in RulePhase.all {
            let start = try Self.position(of: #require(phase.rules.first))
            for assumption in phase.newAssumptions {
                #expect(!assumption.ensuredBy.isEmpty, "no rule ensures: \(assumption.text)")
                for rule in assumption.ensuredBy {
                    #expect(
                        try Self.position(of: rule) < start,
                        """
                        \(rule.name) must precede the phase '\(phase.name)', \
                        which assumes: \(assumption.text)
                        """
                    )
                }
            }
        }
    }

    /// The mutant asks the second rule of a precedence directly before the first.
    @Test(.tags(.sweep)) func aScriptNoticesEachReversedPrecedence() throws {
        for pair in RulePrecedence.all {
            let mutant = RulePhase.all.replacingRules { rule in
                rule === pair.first ? [pair.second, rule] : rule === pair.second ? [] : [rule]
            }
            let isNoticed = try ScriptCoverage.scripts(inWhichOneDecides: [pair.first]).contains { script in
                let stage = Stage(phases: mutant)
                return try !script.holds { try stage.run($0) }
            }
            #expect(isNoticed, "no script changes if \(pair.second.name) precedes \(pair.first.name)")
        }
    }

    /// The mutant asks the rules that ensure an assumption only after all rules that rely on it.
    @Test(.tags(.sweep)) func aScriptNoticesWhenAnAssumptionIsEnsuredTooLate() throws {
        for assumption in RulePhase.all.flatMap(\.newAssumptions) {
            let mutant = RulePhase.all.replacingRules { rule in
                if assumption.ensuredBy.contains(where: { $0 === rule }) { return [] }
                return rule === Rule.standby ? assumption.ensuredBy + [rule] : [rule]
            }
            let scripts = try ScriptCoverage.scripts(inWhichOneDecides: assumption.ensuredBy)
            let isNoticed = try scripts.contains { script in
                let stage = Stage(phases: mutant)
                return try !script.holds { try stage.run($0) }
            }
            #expect(isNoticed, "no script changes without the rules that ensure: \(assumption.text)")
        }
    }

    /// An assumption that holds everywhere would check nothing. Here each is claimed from the first rule on.
    @Test(.tags(.sweep)) func eachAssumptionIsReportedWhenItIsClaimedTooEarly() throws {
        for assumption in RulePhase.all.flatMap(\.newAssumptions) {
            let mutant = [RulePhase("all rules", assumes: [assumption], Rule.all)]
            let scripts = try ScriptCoverage.scripts(inWhichOneDecides: assumption.ensuredBy)
            let isReported = try scripts.contains { script in
                let stage = Stage(phases: mutant)
                _ = try script.holds { try stage.run($0) }
                return stage.recorder.violations.contains { $0.hasSuffix(assumption.text) }
            }
            #expect(isReported, "no script shows that this can be false: \(assumption.text)")
        }
    }
}

extension [RulePhase] {
    /// Returns the table with each rule replaced by the rules that `replacement` returns for it.
    func replacingRules(_ replacement: (Rule) -> [Rule]) -> [RulePhase] {
        map { RulePhase($0.name, assumes: $0.newAssumptions, $0.rules.flatMap(replacement)) }
    }
}

/// Knows in which scripts each rule decides.
enum ScriptCoverage {
    /// For each rule's name, the scripts, with the number of commands that precede its first decision.
    private static let decisions = Result {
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
        return scripts
    }

    /// A script is replayed up to its first difference, so the script with the earliest decision comes first.
    static func scripts(inWhichOneDecides rules: [Rule]) throws -> [Script] {
        let all = try decisions.get()
        return rules.flatMap { all[$0.name] ?? [] }.sorted { $0.steps < $1.steps }.map(\.script)
    }
}
