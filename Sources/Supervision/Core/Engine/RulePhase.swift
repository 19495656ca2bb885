/// A group of consecutive rules in the rule table (`RulePhase.all`), with the facts that they may rely on.
///
/// A rule is asked only if no earlier rule applies, so it need not test what earlier rules have excluded. A
/// phase lists those facts, so that a reader can study one phase without reading all rules before it.
struct RulePhase: Sendable {
    let name: String
    /// The facts that hold from this phase on. The assumptions of all earlier phases hold too.
    let newAssumptions: [Assumption]
    let rules: [Rule]

    init(_ name: String, assumes newAssumptions: [Assumption] = [], _ rules: [Rule]) {
        self.name = name
        self.newAssumptions = newAssumptions
        self.rules = rules
    }
}

/// A fact about the node that earlier rules ensure, because one of them applies whenever the fact is false.
///
/// This is a class for the same reason as `Rule`.
final class Assumption: Sendable {
    let text: String
    /// The rules that ensure the fact. They must stand before the first phase that assumes it.
    let ensuredBy: [Rule]
    let holds: @Sendable (Node) -> Bool

    init(_ text: String, ensuredBy: [Rule], holds: @escaping @Sendable (Node) -> Bool) {
        self.text = text
        self.ensuredBy = ensuredBy
        self.holds = holds
    }
}

extension [RulePhase] {
    /// Returns the rules of all phases in their order, each changed so that it checks its phase's assumptions
    /// whenever it fires. The scripts and the simulator use these rules, and the daemon uses the plain ones.
    ///
    /// - Parameter onViolation: is called with a sentence that names the rule and the false assumption.
    func checkedRules(onViolation: @escaping @Sendable (String) -> Void) -> [Rule] {
        indices.flatMap { index in
            let phase = self[index]
            let assumptions = self[...index].flatMap(\.newAssumptions)
            return phase.rules.map { rule in
                Rule(name: rule.name, why: rule.why, remedy: rule.remedy, applies: rule.applies) { node in
                    for assumption in assumptions where !assumption.holds(node) {
                        onViolation(
                            "the rule \(rule.name) fired on \(node.me), but an assumption of its phase "
                                + "'\(phase.name)' is false: \(assumption.text)")
                    }
                    return rule.action(node)
                }
            }
        }
    }
}
