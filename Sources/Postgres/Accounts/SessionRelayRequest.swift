/// One request in a Postgres session that the agents relay between `matriarch connect` and the primary's Unix
/// socket (docs/internals/postgres.md: Users and databases). The reply to each request is an
/// `AccountRequestReply`.
///
/// Requests are never retried. If a request gets no reply, the session ends.
public struct SessionRelayRequest: Hashable, Codable, Sendable {
    /// The operation that a request performs on the relayed session.
    public enum Action: String, Hashable, Codable, Sendable {
        /// Opens the session. The reply has the state `ticket` and carries the session's identifier, or has
        /// the state `notNow` if the request is refused.
        case open = "open"
        /// Sends `bytes` to Postgres. The reply has the state `running` and carries the number of bytes that
        /// Postgres has accepted.
        case write = "write"
        /// Reads Postgres's output. The reply has the state `part` and carries the data, or has the state
        /// `running` if Postgres has sent nothing for a while.
        case read = "read"
        case close = "close"
    }

    public var relay: Action
    /// The name of the member that the request is for. If it is nil, the request goes to the primary that
    /// currently accepts writes.
    public var member: String?
    /// The identifier of the session, from the reply to `open`. It is nil in the `open` request itself.
    public var ticket: String?
    /// The bytes that the client sends to Postgres, encoded in Base64. It is nil except in a `write` request.
    public var bytes: String?

    /// The maximum number of bytes that one request or one reply carries.
    public static let mostBytes = 32 << 10

    public init(_ action: Action, member: String? = nil, ticket: String? = nil, bytes: String? = nil) {
        (relay, self.member, self.ticket, self.bytes) = (action, member, ticket, bytes)
    }
}
