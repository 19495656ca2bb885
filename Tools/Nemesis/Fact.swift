/// What a run with `--operator` did to the cluster, what the cluster said of itself, and what was true.
///
/// Times are in microseconds since the history began.
enum Fact: Codable, Sendable {
    /// Something was done without a command of the product: a fault, or an edit of a member's files.
    case unannounced(what: String, ended: Int)
    /// `matriarch checks --now` has run to its end.
    case checked(began: Int)
    case order(Order)
    case look(Look)
    case loss(Loss)
    case recovery(Recovery)

    /// A command that changes the cluster.
    struct Order: Codable, Sendable {
        var words: String
        var at: Int
        /// Whether the command would harm clients, or a member's next start.
        var isBad = false
        /// Nil when it was accepted.
        var refusal: String?
        /// Whether `status --check` exited with 0 right after a bad one was accepted.
        var isGreenAfterwards = false
    }

    /// `status --check` on one node and, if it exits with 0, a new client at each node's port 5432.
    struct Look: Codable, Sendable {
        var node: String
        var at: Int
        var isGreen: Bool
        /// Why new clients could not write.
        var failures: [String] = []
        /// Whether the primary was lost or changed between the status and the last client.
        var wasOvertaken = false
    }

    /// A machine lost its power, after `explain` had said that writes would go on without it.
    struct Loss: Codable, Sendable {
        var node: String
        /// When `explain` was asked.
        var at: Int
        var promise: String
        /// Whether the cluster was green, and has two members left.
        var owesStandby: Bool
        /// Why new clients still could not write when the time was up.
        var failures: [String] = []
        var hasSynchronousStandby = false
    }

    /// The end of the wait after everything was repaired.
    struct Recovery: Codable, Sendable {
        var at: Int
        /// Why a node was not green or a new client could not write when the time was up.
        var failures: [String] = []
    }
}
