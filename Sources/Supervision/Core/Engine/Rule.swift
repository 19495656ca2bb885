/// One row of the decision table that determines what a member does next. The rules are checked in order, and
/// the first rule that applies chooses the action.
///
/// `Rule` is a class only for speed. About a hundred rules are checked for every event, and reading a struct
/// from the table would copy its strings each time.
final class Rule: Sendable {
    /// The rule's name, as shown in the agent's log, in events, and by `matriarch status` and `matriarch
    /// explain`.
    let name: String
    /// The reason why the rule exists, as shown by `matriarch explain` and in the manual.
    let why: String
    /// Advice for the operator in case this rule keeps clients waiting for a long time. It is nil if the
    /// operator can only wait.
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
    /// Returns a rule that proposes a change to the cluster document (the shared state that Raft replicates).
    /// The rule applies only on the primary, or on the leader of a standby cluster.
    ///
    /// - Parameters:
    ///   - find: returns the next item that needs a change, or nil if there is none. Pass a closure, because
    ///     a key path would copy the whole node.
    ///   - change: applies the change to the document, and returns the text of the event to log.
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

/// The name of the rule that was chosen last, and what that rule is waiting for. Both are shown in the
/// agent's log, and by `matriarch status` and `matriarch explain`.
public struct RuleDecision: Hashable, Sendable {
    public var rule: String
    public var reason: String?
}
