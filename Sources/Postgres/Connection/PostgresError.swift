internal import Supervision

/// A SQLSTATE: the five-character code by which a Postgres server identifies the kind of an error.
public struct SQLState: Hashable, Sendable, CustomStringConvertible {
    public let code: String

    public init(_ code: String) { self.code = code }

    public var category: Substring { code.prefix(2) }
    public var description: String { code }

    /// The server refuses connections because it is starting up, shutting down, or in recovery without hot
    /// standby.
    public static let cannotConnectNow = SQLState("57P03")
    static let insufficientResources = SQLState("53000")
    static let outOfMemory = SQLState("53200")
    public static let tooManyConnections = SQLState("53300")
    /// The code `program_limit_exceeded`. One of its causes is that Postgres refuses to assign a transaction
    /// ID shortly before wraparound.
    static let limitExceeded = SQLState("54000")

    /// Whether the error means that the database does not exist, or does not accept connections.
    var isClosedDatabase: Bool { code == "3D000" || code == "55000" }

    /// Whether the error shows a problem of the server itself: insufficient resources, an I/O error or an
    /// internal error. Any other error comes from a working server, and is caused by something that a user
    /// has set or dropped.
    var isServerFault: Bool { ["53", "XX"].contains(category) || code == "58030" }

    /// Whether the login was refused because of wrong credentials or because of `pg_hba.conf`.
    public var isAuthorization: Bool { category == "28" }
}

/// An error from a connection to Postgres, a statement, or another operation on Postgres.
public struct PostgresError: Error, Hashable, Sendable, CustomStringConvertible {
    public enum Kind: Hashable, Sendable {
        /// The server answered with an error.
        case server(SQLState)
        /// The connection could not be established, for example because no server listens at the address.
        case unreachable
        /// The connection was lost.
        case lost
        /// No answer came before the deadline.
        case timedOut
        /// The error comes from the agent itself: the operation is not possible in the current state.
        case refused
        case cancelled
    }

    public let kind: Kind
    /// A description of the operation that failed, such as "connecting to pg1".
    public let doing: String
    public let message: String
    /// Whether the postmaster has answered that it could not start a process for the connection.
    var isForkFailure = false

    public init(_ kind: Kind, _ doing: String, _ message: String = "") {
        self.kind = kind
        self.doing = doing
        self.message = message
    }

    public var state: SQLState? {
        if case .server(let state) = kind { state } else { nil }
    }

    /// Whether the same request may succeed later without any change to the server's access rules or to the
    /// role.
    var isTransient: Bool {
        [.lost, .timedOut, .cancelled, .server(.cannotConnectNow), .server(.tooManyConnections)].contains(
            kind) || shortage != nil
    }

    /// The resource that the server or the agent has run out of, or nil if the error has another cause.
    ///
    /// Postgres reports some shortages as internal or file errors, so the message is examined first. The
    /// agent's sessions get English messages, except early in a login. The SQLSTATE covers those translated
    /// messages: at that stage Postgres uses 53000 only for EMFILE and ENFILE (`errcode_for_file_access`).
    var shortage: Shortage.Resource? {
        if let named = Shortage.Resource(namedIn: message) { return named }
        if isForkFailure { return .processes }
        return state == .outOfMemory ? .memory : state == .insufficientResources ? .descriptors : nil
    }

    /// Whether the server was unavailable, or has terminated the session.
    var isOutage: Bool { isTransient || kind == .unreachable || state?.category == "57" }

    /// Whether the error shows that a data file, such as a file of the system catalogs, is missing or
    /// corrupt. The message is searched for the path of a data file, because the path appears in every
    /// language.
    var isDamage: Bool {
        guard let state, state != .cannotConnectNow, state.category != "53", shortage == nil else {
            return false
        }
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

extension Shortage.Resource {
    /// Returns the resource whose lack an English error message of Postgres, libpq or the system reports.
    init?(namedIn message: String) {
        let phrases: [(String, Shortage.Resource)] = [
            ("Too many open files", .descriptors), ("out of shared memory", .sharedMemory),
            ("could not resize shared memory segment", .sharedMemory),
            ("too many dynamic shared memory segments", .sharedMemory), ("Cannot allocate memory", .memory),
            ("out of memory", .memory), ("failed to map segment", .memory),
            ("No buffer space available", .memory),
        ]
        guard let resource = phrases.first(where: { message.contains($0.0) })?.1 else { return nil }
        self = resource
    }
}
