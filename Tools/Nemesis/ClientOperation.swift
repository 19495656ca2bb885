/// One thing that a client asked for, and what it was told.
public struct ClientOperation: Hashable, Codable, Sendable {
    public enum Kind: String, Codable, Sendable {
        /// A row of its own.
        case insert
        /// A number at the end of a list.
        case append
        /// Money from one account to another.
        case transfer
        case read
    }

    public enum Outcome: String, Codable, Sendable {
        case done
        /// Postgres said that nothing was done.
        case refused
        /// The connection broke, or the client timed out: perhaps it was done.
        case unknown
    }

    public var client: String
    public var kind: Kind
    /// Which list.
    public var key: Int?
    /// What was inserted or appended; no number is used twice.
    public var number: Int?
    /// The whole list, or the sum of all accounts.
    public var seen: [Int]?
    /// The node whose Postgres answered the read of a list.
    public var server: String?
    /// The major version of the Postgres that was asked.
    public var major: Int?
    public var outcome: Outcome
    /// In microseconds since the history began.
    public var sent: Int
    public var answered: Int

    public init(
        _ client: String, _ kind: Kind, key: Int? = nil, number: Int? = nil, seen: [Int]? = nil,
        server: String? = nil, _ outcome: Outcome = .unknown, sent: Int = 0, answered: Int = 0
    ) {
        self.client = client
        self.kind = kind
        self.key = key
        self.number = number
        self.seen = seen
        self.server = server
        self.outcome = outcome
        self.sent = sent
        self.answered = answered
    }
}
