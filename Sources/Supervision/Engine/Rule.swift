/// One row of the table that decides what a member does next. The first that applies wins.
///
/// It is a class only because each step asks a hundred rules, and taking a struct out of the table copies its
/// strings.
final class Rule: Sendable {
    /// Appears in the agent's log, events, `status` and `explain`.
    let name: String
    /// The reason that the rule exists, for `explain` and the manual.
    let why: String
    /// What an operator can do when this rule keeps clients waiting for long; nil when only waiting helps.
    let remedy: String?
    let applies: @Sendable (Node) -> Bool
    let action: @Sendable (Node) -> Action

    init(
        name: String, why: String, remedy: String? = nil, applies: @escaping @Sendable (Node) -> Bool,
        action: @escaping @Sendable (Node) -> Action
    ) {
        self.name = name
        self.why = why
        self.remedy = remedy
        self.applies = applies
        self.action = action
    }
}

extension Rule {
    /// A rule by which the primary proposes a change of the document.
    ///
    /// - Parameters:
    ///   - find: returns the next thing to change; nil when there is none. A key path would copy the node.
    ///   - change: changes the document and returns the text of the event.
    static func primaryChange<Matter>(
        _ name: String, why: String, _ find: @escaping @Sendable (Node) -> Matter?,
        _ change: @escaping @Sendable (inout ClusterDocument, Matter) -> String
    ) -> Rule {
        Rule(
            name: name, why: why, applies: { $0.maintainsCluster && find($0) != nil },
            action: { node in
                guard var document = node.document, let payload = find(node) else { return .wait(nil) }
                let text = change(&document, payload)
                return .propose(document, text)
            })
    }
}

/// The rule that was chosen last and what it waits for, for the agent's log, `status` and `explain`.
public struct Decision: Hashable, Sendable {
    public var rule: String
    public var reason: String?
}
