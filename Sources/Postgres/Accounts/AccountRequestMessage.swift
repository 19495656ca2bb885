/// One message from the command line to the agent that executes an `AccountRequest`
/// (docs/internals/postgres.md: Users and databases).
///
/// A message without a ticket only asks the agent for a ticket, which is a random identifier for the request.
/// The first message with that ticket starts the work, and later messages poll for the result. The work
/// therefore runs at most once, even if messages are lost or repeated.
public struct AccountRequestMessage: Hashable, Codable, Sendable {
    public var request: AccountRequest
    /// The name of the member that the message is for. If it is nil, the message goes to the primary that
    /// currently accepts writes.
    public var member: String?
    public var ticket: String?
    /// The number of bytes of the JSON-encoded result that the command line has already received.
    public var offset = 0

    public init(_ request: AccountRequest, member: String?) {
        (self.request, self.member) = (request, member)
    }
}

/// An agent's reply to an `AccountRequestMessage` or a `SessionRelayRequest`.
public struct AccountRequestReply: Hashable, Codable, Sendable {
    /// The kind of reply, which determines the meaning of `text`.
    public enum State: String, Hashable, Codable, Sendable {
        /// The agent has issued a new ticket, which is in `text`.
        case ticket = "ticket"
        /// The agent has done nothing for this ticket, and will do nothing for it. The reason is in `text`.
        case notNow = "notNow"
        /// The member's agent is of an older release that does not support this request.
        case olderAgent = "olderAgent"
        /// The member's agent did not reply to the message.
        case silent = "silent"
        case running = "running"
        /// The reply carries the next chunk of the JSON-encoded result in `text`, in Base64.
        case part = "part"
        case lastPart = "lastPart"
        /// The member's agent no longer knows the ticket, for example after a restart. The work may or may
        /// not have been done.
        case forgotten = "forgotten"
    }

    public var state: State
    public var text: String
    /// The name of the member to which the following messages must be sent.
    public var member: String?

    public init(_ state: State, _ text: String = "") { (self.state, self.text) = (state, text) }
}
