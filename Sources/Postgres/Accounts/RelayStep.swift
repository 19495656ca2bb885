/// One exchange of a session that the agents carry between `matriarch connect` and the primary's Unix socket
/// (docs/internals/postgres.md: Users and databases). The answer is an `AccountProgress`.
///
/// No step is repeated: a session ends when one gets no answer.
public struct RelayStep: Hashable, Codable, Sendable {
    public enum Action: String, Hashable, Codable, Sendable {
        /// Answered by `ticket`, or by `notNow`.
        case open = "open"
        /// Answered by `running`, with the number of bytes that Postgres has taken.
        case write = "write"
        /// Answered by `part`, or by `running` when Postgres has said nothing for a while.
        case read = "read"
        case close = "close"
    }

    public var relay: Action
    /// Nil stands for the open primary.
    public var member: String?
    public var ticket: String?
    /// The client's bytes, in Base64.
    public var bytes: String?

    /// The most bytes of one step, in either direction.
    public static let mostBytes = 32 << 10

    public init(_ action: Action, member: String? = nil, ticket: String? = nil, bytes: String? = nil) {
        (relay, self.member, self.ticket, self.bytes) = (action, member, ticket, bytes)
    }
}
