internal import CPostgres
internal import Glibc

/// Where a client connects, and as whom.
public struct Endpoint: Hashable, Sendable {
    /// The node behind it, for reports.
    public var node: String
    public var address: String
    public var port: Int
    public var user: String
    public var password: String
    public var database: String
    /// With one, the client insists on TLS and verifies the server's certificate by this file.
    public var rootCertificate: String?
    /// More of libpq's connection parameters, which win over the others.
    public var parameters: [String: String] = [:]

    public init(
        node: String, address: String, port: Int, user: String = "postgres", password: String = "",
        database: String = "postgres"
    ) {
        self.node = node
        self.address = address
        self.port = port
        self.user = user
        self.password = password
        self.database = database
    }

    /// The same way into another database.
    public func to(_ database: String) -> Endpoint {
        var endpoint = self
        endpoint.database = database
        return endpoint
    }
}

/// Why a session or a statement failed.
public enum SessionError: Error, Sendable, CustomStringConvertible {
    /// No connection, or it broke: whether a running statement was carried out is not known.
    case broken(String)
    /// The limit passed; the connection is given up and the statement's outcome is not known.
    case timedOut(String)
    /// Postgres said no: nothing was done.
    case refused(state: String, message: String)

    public var description: String {
        switch self {
        case .broken(let why): "connection broken: \(why)"
        case .timedOut(let what): "timed out: \(what)"
        case .refused(let state, let message): "refused (\(state)): \(message)"
        }
    }
}

/// A libpq connection whose every step has a time limit, so that a dead node costs a known time.
///
/// Used by one thread at a time.
public final class Session {
    private let connection: OpaquePointer
    private let endpoint: Endpoint
    private var lastWords = ""

    /// Connects within the limit.
    public init(_ endpoint: Endpoint, within limit: Duration) throws(SessionError) {
        let settings: [(String, String)] = [
            (endpoint.address.hasPrefix("/") ? "host" : "hostaddr", endpoint.address),
            ("port", String(endpoint.port)),
            ("user", endpoint.user),
            ("password", endpoint.password), ("dbname", endpoint.database),
            ("sslmode", endpoint.rootCertificate == nil ? "disable" : "verify-ca"),
            ("sslrootcert", endpoint.rootCertificate ?? ""),
            ("gssencmode", "disable"), ("application_name", "matriarch-lab"), ("tcp_user_timeout", "5000"),
            ("keepalives_idle", "5"), ("keepalives_interval", "2"), ("keepalives_count", "3"),
        ]
        guard let connection = Session.begin(settings + endpoint.parameters.map { ($0, $1) }) else {
            throw .broken("libpq has no memory")
        }
        self.connection = connection
        self.endpoint = endpoint
        // An error that comes between two statements is a notice to libpq.
        PQsetNoticeProcessor(
            connection,
            { own, text in
                guard let own, let text = text.map({ String(cString: $0) }), text.hasPrefix("FATAL") else {
                    return
                }
                Unmanaged<Session>.fromOpaque(own).takeUnretainedValue().lastWords = text
            }, Unmanaged.passUnretained(self).toOpaque())
        try Session.establish(connection, endpoint, until: .current + limit)
    }

    deinit { PQfinish(connection) }

    /// The server's major version; 0 once the connection has broken.
    public var major: Int { Int(PQserverVersion(connection)) / 10_000 }

    /// The session that is already open, else a new one.
    static func reusing(
        _ session: Session?, at endpoint: Endpoint, within limit: Duration
    ) throws(SessionError) -> Session {
        if let session { return session }
        return try Session(endpoint, within: limit)
    }

    /// Runs one statement and returns its rows as text. After `broken` and `timedOut` the session is no use.
    @discardableResult
    public func run(_ sql: String, within limit: Duration = .seconds(10)) throws(SessionError) -> [[String?]]
    {
        if PQsendQuery(connection, sql) != 1 { throw .broken(lastWords + Session.message(connection)) }
        return try answer(to: sql, within: limit)
    }

    /// Runs one statement and cancels it, as libpq does for Ctrl-C, as soon as `isDue`.
    ///
    /// - Parameter other: gets the cancel instead, as behind a load balancer. Both must have IPv4 addresses.
    @discardableResult
    public func run(
        _ sql: String, cancelledThrough other: Endpoint? = nil, cancelledWhen isDue: () throws -> Bool,
        within limit: Duration = .seconds(20)
    ) throws -> [[String?]] {
        guard PQsendQuery(connection, sql) == 1, let cancel = PQgetCancel(connection) else {
            throw SessionError.broken(Session.message(connection))
        }
        defer { PQfreeCancel(cancel) }
        if let other {
            // A PGcancel begins with the server's socket address.
            UnsafeMutablePointer<sockaddr_in>(cancel).pointee.sin_addr.s_addr = inet_addr(other.address)
        }
        while !(try isDue()) { pause(.milliseconds(20)) }
        var why = [CChar](repeating: 0, count: 256)
        guard PQcancel(cancel, &why, Int32(why.count)) == 1 else {
            let text = String(decoding: why.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
            throw SessionError.broken("cancelling: \(text)")
        }
        return try answer(to: sql, within: limit)
    }

    private func answer(to sql: String, within limit: Duration) throws(SessionError) -> [[String?]] {
        let deadline = Moment.current + limit
        while PQisBusy(connection) != 0 {
            if !Session.wait(connection, for: Int16(POLLIN), until: deadline) {
                throw .timedOut(
                    "\(sql) at \(endpoint.node) (\(endpoint.address):\(endpoint.port)) within \(limit)")
            }
            if PQconsumeInput(connection) != 1 { throw .broken(Session.message(connection)) }
        }
        return try results()
    }

    /// The payloads of the notifications that have come with the answers so far.
    public func notifications() -> [String] {
        var payloads: [String] = []
        while let notification = PQnotifies(connection) {
            payloads.append(String(cString: notification.pointee.extra))
            PQfreemem(notification)
        }
        return payloads
    }

    /// The first column of the first row.
    public func value(_ sql: String, within limit: Duration = .seconds(10)) throws(SessionError) -> String? {
        try run(sql, within: limit).first?.first ?? nil
    }

    private func results() throws(SessionError) -> [[String?]] {
        var rows: [[String?]] = []
        var failure: SessionError?
        while let result = PQgetResult(connection) {
            defer { PQclear(result) }
            switch PQresultStatus(result) {
            case PGRES_TUPLES_OK, PGRES_COMMAND_OK, PGRES_EMPTY_QUERY: rows = Session.rows(result)
            default:
                // The server's reason comes before libpq's note that the connection is closed.
                if case .broken = failure { continue }
                failure = Session.failure(result)
            }
        }
        if let failure { throw failure }
        if PQstatus(connection) == CONNECTION_BAD { throw .broken(Session.message(connection)) }
        return rows
    }

    private static func begin(_ settings: [(String, String)]) -> OpaquePointer? {
        let keys = settings.map { strdup($0.0) }
        let values = settings.map { strdup($0.1) }
        defer { (keys + values).forEach { free($0) } }
        return PQconnectStartParams(
            keys.map { UnsafePointer($0) } + [nil], values.map { UnsafePointer($0) } + [nil], 0)
    }

    private static func establish(
        _ connection: OpaquePointer, _ endpoint: Endpoint, until deadline: Moment
    ) throws(SessionError) {
        var polled = PGRES_POLLING_WRITING
        while polled != PGRES_POLLING_OK {
            if PQstatus(connection) == CONNECTION_BAD { throw .broken(message(connection)) }
            let events = polled == PGRES_POLLING_READING ? Int16(POLLIN) : Int16(POLLOUT)
            if !wait(connection, for: events, until: deadline) {
                throw .timedOut("connecting to \(endpoint.node) (\(endpoint.address):\(endpoint.port))")
            }
            polled = PQconnectPoll(connection)
            if polled == PGRES_POLLING_FAILED { throw .broken(message(connection)) }
        }
    }

    /// False when the deadline came first. The socket is asked for anew: libpq may change it.
    private static func wait(_ connection: OpaquePointer, for events: Int16, until deadline: Moment) -> Bool {
        while true {
            var polled = pollfd(fd: PQsocket(connection), events: events, revents: 0)
            let left = deadline - .current
            let count = poll(&polled, 1, max(0, left.pollMilliseconds))
            if count > 0 { return true }
            if count == 0 && left <= .zero { return false }
            if count < 0 && errno != EINTR { return true }
        }
    }

    private static func rows(_ result: OpaquePointer) -> [[String?]] {
        (0..<PQntuples(result)).map { row in
            (0..<PQnfields(result)).map { column in
                if PQgetisnull(result, row, column) == 1 { return nil }
                return PQgetvalue(result, row, column).map { String(cString: $0) }
            }
        }
    }

    private static func failure(_ result: OpaquePointer) -> SessionError {
        let state = PQresultErrorField(result, sqlStateField).map { String(cString: $0) } ?? ""
        let message = PQresultErrorMessage(result).map { String(cString: $0) } ?? ""
        // 57P0x is the server going away, 08 the connection: the statement may have been carried out.
        if state.isEmpty || state.hasPrefix("57P0") || state.hasPrefix("08") {
            return .broken(oneLine(message))
        }
        return .refused(state: state, message: oneLine(message))
    }

    private static func message(_ connection: OpaquePointer) -> String {
        oneLine(PQerrorMessage(connection).map { String(cString: $0) } ?? "no message from libpq")
    }

    private static func oneLine(_ text: String) -> String {
        text.split(whereSeparator: \.isNewline).joined(separator: " | ")
    }
}

/// PG_DIAG_SQLSTATE, a character macro that Swift does not see.
private let sqlStateField = Int32(UInt8(ascii: "C"))
