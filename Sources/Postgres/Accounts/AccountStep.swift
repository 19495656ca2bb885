/// One exchange between the command line and the agent that carries an `AccountRequest` out
/// (docs/internals/postgres.md: Users and databases).
///
/// A step without a ticket only fetches one. The first step with that ticket starts the work, and all others
/// ask how far it is. So any step may be lost or repeated.
public struct AccountStep: Hashable, Codable, Sendable {
    public var request: AccountRequest
    /// Nil stands for the open primary.
    public var member: String?
    public var ticket: String?
    /// How many bytes of the outcome have arrived.
    public var offset = 0

    public init(_ request: AccountRequest, member: String?) {
        (self.request, self.member) = (request, member)
    }
}

/// The answer to an `AccountStep`.
public struct AccountProgress: Hashable, Codable, Sendable {
    public enum State: String, Hashable, Codable, Sendable {
        /// The text is a new ticket.
        case ticket = "ticket"
        /// Nothing was done or will be done for this ticket. The text says why.
        case notNow = "notNow"
        /// The member's agent does not know this request.
        case olderAgent = "olderAgent"
        /// The member did not answer this step.
        case silent = "silent"
        case running = "running"
        /// The text is the next part of the outcome's JSON, in Base64.
        case part = "part"
        case lastPart = "lastPart"
        /// The member does not know the ticket any more. The work may have been done.
        case forgotten = "forgotten"
    }

    public var state: State
    public var text: String
    /// The member that the next steps go to.
    public var member: String?

    public init(_ state: State, _ text: String = "") { (self.state, self.text) = (state, text) }
}
