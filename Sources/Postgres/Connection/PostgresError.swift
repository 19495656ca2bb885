/// The five characters by which a Postgres server says what kind of error it is.
public struct SQLState: Hashable, Sendable, CustomStringConvertible {
    public let code: String

    public init(_ code: String) { self.code = code }

    public var category: Substring { code.prefix(2) }
    public var description: String { code }

    /// Starting up, shutting down, or in recovery without hot standby.
    public static let cannotConnectNow = SQLState("57P03")
    public static let tooManyConnections = SQLState("53300")
    /// Among others the refusal of a transaction ID shortly before the wraparound.
    static let limitExceeded = SQLState("54000")

    /// The database does not exist, or takes no sessions.
    var isClosedDatabase: Bool { code == "3D000" || code == "55000" }

    /// Whether the error is about memory, the disk or Postgres's internals. Any other error comes from a
    /// working server and is caused by something that a user set or dropped.
    var isOfTheServer: Bool { ["53", "XX"].contains(category) || code == "58030" }

    /// Whether the login was refused for its credentials or by pg_hba.
    public var isAuthorization: Bool { category == "28" }
}

/// Why something could not be done with Postgres.
public struct PostgresError: Error, Hashable, Sendable, CustomStringConvertible {
    public enum Kind: Hashable, Sendable {
        /// The server answered with an error.
        case server(SQLState)
        /// Nobody listens there.
        case unreachable
        /// The session broke off.
        case lost
        /// No answer came before the deadline.
        case timedOut
        /// What was asked for can't be done as things are here.
        case refused
        case cancelled
    }

    public let kind: Kind
    public let doing: String
    public let message: String

    public init(_ kind: Kind, _ doing: String, _ message: String = "") {
        self.kind = kind
        self.doing = doing
        self.message = message
    }

    public var state: SQLState? {
        if case .server(let state) = kind { state } else { nil }
    }

    /// The same request may succeed later, though nobody changes the server's rules or the role.
    var isTransient: Bool {
        [.lost, .timedOut, .cancelled, .server(.cannotConnectNow), .server(.tooManyConnections)].contains(
            kind)
    }

    /// The server could not be asked, or has ended the session.
    var isOutage: Bool { isTransient || kind == .unreachable || state?.category == "57" }

    /// A file of the catalogs is missing or corrupt: in any language the message names its path.
    var isDamage: Bool {
        guard let state, state != .cannotConnectNow else { return false }
        return state.code == "XX001" || state.code == "XX002"
            || message.contains(#/(base\/\d+|pg_tblspc\/\d+|global\/(\d+|pg_))/#)
    }

    public var description: String {
        let what =
            switch kind {
            case .server(let state): " (\(state))"
            case .timedOut: " timed out"
            case .cancelled: " was cancelled"
            case .unreachable, .lost, .refused: ""
            }
        return message.isEmpty ? doing + what : "\(doing)\(what): \(message)"
    }

    package static func refused(_ doing: String, _ message: String) -> PostgresError {
        PostgresError(.refused, doing, message)
    }
}
