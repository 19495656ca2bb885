internal import CPostgres
internal import Glibc
package import Platform

/// A connection to Postgres. It uses only the asynchronous functions of libpq, so that every wait can have a
/// deadline.
///
/// This class is not thread-safe: the same thread must open, use and release a connection. After an error of
/// any kind other than `.server`, the connection is broken and must not be used.
package final class Connection {
    let connection: OpaquePointer
    var isLoggingPaused = false
    private(set) var isBroken = false
    /// The names of this session's prepared statements, keyed by their SQL text.
    private var prepared: [String: String] = [:]
    private var preparations = 0

    /// The result of a query, as rows of text values with nil for NULL.
    package struct Rows {
        package var cells: [[String?]] = []

        package init(cells: [[String?]] = []) { self.cells = cells }

        package var first: [String?]? { cells.first }
        /// The values of the first column, without NULLs.
        var firstColumn: [String] { cells.compactMap { $0[0] } }
        /// The value in the first column of the first row. It is nil if that value is NULL or there is no
        /// row.
        package var value: String? { cells.first?.first ?? nil }
    }

    /// The number of this session's commits whose wait for the synchronous standbys was cancelled. Postgres
    /// reports such a commit as successful, with only a warning. A commit is therefore counted only if
    /// `client_min_messages` is `warning` or lower.
    private(set) var cancelledWaits = 0

    /// The callback for notices from the server. It increments `cancelledWaits` for each warning about a
    /// cancelled wait for synchronous replication. It prints nothing, whereas libpq's default callback writes
    /// to stderr.
    private static let receiveNotice: PQnoticeReceiver = { session, notice in
        guard let session, let routine = PQresultErrorField(notice, Int32(UInt8(ascii: "R"))),
            String(cString: routine) == "SyncRepWaitForLSN"
        else { return }
        Unmanaged<Connection>.fromOpaque(session).takeUnretainedValue().cancelledWaits += 1
    }

    private init(_ connection: OpaquePointer) { self.connection = connection }

    deinit { PQfinish(connection) }

    /// Connects to Postgres and logs in.
    ///
    /// - Parameters:
    ///   - parameters: The libpq connection keywords and their values. `host` should be a socket directory or
    ///     an IP address, because libpq blocks while it resolves a host name.
    ///   - deadline: The time by which both the connection and the login must be complete.
    package static func open(_ parameters: [String: String], until deadline: Deadline) throws(PostgresError)
        -> Connection
    {
        let doing = "connecting to \(parameters["host"] ?? "Postgres")"
        let started = start(parameters)
        guard let connection = started else { throw PostgresError(.lost, doing, "libpq is out of memory") }
        let session = Connection(connection)
        // Verbose errors include the SQLSTATE in their text. That is the only way to get the SQLSTATE of an
        // error that occurs before the session is established.
        PQsetErrorVerbosity(connection, PQERRORS_VERBOSE)
        PQsetNoticeReceiver(connection, Self.receiveNotice, Unmanaged.passUnretained(session).toOpaque())
        if PQstatus(connection) == CONNECTION_BAD { throw session.connectError(doing) }
        var step = PGRES_POLLING_WRITING
        var isFirstAnswer = true
        while step != PGRES_POLLING_OK {
            if step == PGRES_POLLING_FAILED { throw session.connectError(doing) }
            let events = step == PGRES_POLLING_READING ? POLLIN : POLLOUT
            guard session.wait(for: Int16(events), until: deadline) else {
                throw PostgresError(.timedOut, doing)
            }
            if isFirstAnswer, step == PGRES_POLLING_READING {
                isFirstAnswer = false
                if let failure = session.forkFailure(doing) { throw failure }
            }
            step = PQconnectPoll(connection)
        }
        PQsetErrorVerbosity(connection, PQERRORS_DEFAULT)
        guard PQsetnonblocking(connection, 1) == 0 else { throw session.broken(.lost, doing) }
        return session
    }

    package func query(
        _ statement: String, _ values: [String?] = [], until deadline: Deadline
    ) throws(PostgresError) -> Rows {
        try answer(to: statement, sent: send(statement, values, isBinary: false), until: deadline)
    }

    /// Runs a statement that returns a single `bytea` value. Returns the bytes, or nil if the value is NULL
    /// or there is no row.
    func bytes(
        _ statement: String, _ values: [String?], until deadline: Deadline
    ) throws(PostgresError) -> [UInt8]? {
        var bytes: [UInt8]?
        try receive(statement, sent: send(statement, values, isBinary: true), until: deadline) { result in
            guard PQntuples(result) > 0, PQgetisnull(result, 0, 0) == 0 else { return }
            let count = Int(PQgetlength(result, 0, 0))
            bytes = Array(UnsafeRawBufferPointer(start: PQgetvalue(result, 0, 0), count: count))
        }
        return bytes
    }

    /// Runs `statement` as a prepared statement, and prepares it on first use. Use this method for the few
    /// statements that are run very often. It saves the server from planning them each time, which is most of
    /// the work for a query on system views.
    package func query(repeated statement: String, until deadline: Deadline) throws(PostgresError) -> Rows {
        let name = prepared[statement] ?? "repeated_\(preparations)"
        if prepared[statement] == nil {
            preparations += 1
            let sent = PQsendPrepare(connection, name, statement, 0, nil)
            _ = try answer(to: statement, sent: sent, until: deadline)
            prepared[statement] = name
        }
        let sent = PQsendQueryPrepared(connection, name, 0, nil, nil, nil, 0)
        return try answer(to: statement, sent: sent, until: deadline)
    }

    /// Tries to make the connection usable again after a timeout, by discarding the late result. Returns true
    /// if the whole result has arrived and the connection works again. This method does not wait.
    func discardLateResult() -> Bool {
        while PQconsumeInput(connection) == 1, PQisBusy(connection) == 0 {
            guard let result = PQgetResult(connection) else {
                isBroken = false
                return true
            }
            PQclear(result)
        }
        return false
    }

    /// Runs `text` with the simple query protocol, which has no parameters. Commands of the replication
    /// protocol and of PgBouncer's console must be sent this way.
    func command(_ text: String, until deadline: Deadline) throws(PostgresError) -> Rows {
        try answer(to: text, sent: PQsendQuery(connection, text), until: deadline)
    }

    /// Computes the SCRAM-SHA-256 verifier of a password. Postgres stores the verifier for the role, so the
    /// password itself never has to be sent to the server.
    func verifier(of password: String, for role: String) throws(PostgresError) -> String {
        guard let text = PQencryptPasswordConn(connection, password, role, "scram-sha-256") else {
            throw broken(.lost, "encrypting the password of \(role)")
        }
        defer { PQfreemem(text) }
        return String(cString: text)
    }

    var isClosedByServer: Bool { PQstatus(connection) == CONNECTION_BAD }

    /// The PID of the session's backend.
    var backend: Int32 { PQbackendPID(connection) }

    var user: String { String(cString: PQuser(connection)) }
    var database: String { String(cString: PQdb(connection)) }

    var isInRecovery: Bool {
        PQparameterStatus(connection, "in_hot_standby").map { String(cString: $0) } == "on"
    }
    var serverVersion: Int { Int(PQserverVersion(connection)) }
    package var version: PostgresVersion { PostgresVersion(major: serverVersion / 10_000) }

    // MARK: Sending statements and receiving results

    /// Sends a statement without waiting for its result. Returns libpq's status, which is 1 on success.
    ///
    /// - Parameter isBinary: Whether the result is requested in binary format. The parameter values are
    ///   always sent as text.
    func send(_ statement: String, _ values: [String?], isBinary: Bool) -> Int32 {
        withCStrings(values) { pointers in
            PQsendQueryParams(
                connection, statement, Int32(values.count), nil, pointers, nil, nil, isBinary ? 1 : 0)
        }
    }

    func answer(to statement: String, sent: Int32, until deadline: Deadline) throws(PostgresError) -> Rows {
        var rows = Rows()
        try receive(statement, sent: sent, until: deadline) { rows = Self.rows(of: $0) }
        return rows
    }

    /// Waits until a statement has been sent and all its results have arrived, and throws if the statement
    /// failed.
    ///
    /// - Parameter take: Called with each `PGresult` that contains rows. The result is freed when the call
    ///   returns.
    private func receive(
        _ statement: String, sent: Int32, until deadline: Deadline, take: (OpaquePointer) -> Void
    ) throws(PostgresError) {
        // This description is computed only when an error needs it, because the status poller runs queries
        // every second.
        var doing: String {
            "'\(statement.split(whereSeparator: \.isWhitespace).joined(separator: " ").prefix(80))'"
        }
        guard sent == 1 else { throw broken(.lost, doing) }
        while true {
            let flushed = PQflush(connection)
            if flushed < 0 { throw broken(.lost, doing) }
            if flushed == 0 { break }
            guard wait(for: Int16(POLLIN | POLLOUT), until: deadline) else { throw broken(.timedOut, doing) }
            guard PQconsumeInput(connection) == 1 else { throw broken(.lost, doing) }
        }
        var failure: PostgresError?
        while true {
            while PQisBusy(connection) == 1 {
                guard wait(for: Int16(POLLIN), until: deadline) else { throw broken(.timedOut, doing) }
                guard PQconsumeInput(connection) == 1 else { throw broken(.lost, doing) }
            }
            guard let result = PQgetResult(connection) else { break }
            defer { PQclear(result) }
            switch PQresultStatus(result) {
            case PGRES_TUPLES_OK: take(result)
            case PGRES_COMMAND_OK, PGRES_EMPTY_QUERY: break
            default: failure = error(of: result, doing)
            }
        }
        if let failure {
            if PQstatus(connection) == CONNECTION_BAD { isBroken = true }
            throw failure
        }
    }

    private static func rows(of result: OpaquePointer) -> Rows {
        let columns = PQnfields(result)
        let cells = (0..<PQntuples(result)).map { row in
            (0..<columns).map { column -> String? in
                guard PQgetisnull(result, row, column) == 0, let text = PQgetvalue(result, row, column)
                else { return nil }
                return String(cString: text)
            }
        }
        return Rows(cells: cells)
    }

    func error(of result: OpaquePointer, _ doing: String) -> PostgresError {
        // "C" and "M" are the values of libpq's PG_DIAG_SQLSTATE and PG_DIAG_MESSAGE_PRIMARY. Swift can't
        // import these character macros.
        let state = PQresultErrorField(result, Int32(UInt8(ascii: "C")))
        let text = PQresultErrorField(result, Int32(UInt8(ascii: "M")))
        guard let state else { return broken(.lost, doing) }
        let message = text.map { String(cString: $0) } ?? ""
        return PostgresError(.server(SQLState(String(cString: state))), doing, message)
    }

    func broken(_ kind: PostgresError.Kind, _ doing: String) -> PostgresError {
        isBroken = true
        return PostgresError(kind, doing, kind == .timedOut ? "" : message)
    }

    private var message: String {
        let text = PQerrorMessage(connection).map { String(cString: $0) } ?? ""
        let lines = text.split(separator: "\n").filter { !$0.hasPrefix("LOCATION:") }
        return lines.joined(separator: " ")
    }

    /// Returns the error if the server's unread first answer says that the postmaster could not fork.
    ///
    /// That is the only message that a server sends in the format of protocol 2: an "E" followed by text,
    /// where protocol 3 has a length that begins with a zero byte (`report_fork_failure_to_client` in
    /// postmaster.c). libpq gives it no SQLSTATE, and hides its text if TLS was requested.
    private func forkFailure(_ doing: String) -> PostgresError? {
        var bytes = [UInt8](repeating: 0, count: 256)
        let count = recv(PQsocket(connection), &bytes, bytes.count, Int32(MSG_PEEK | MSG_DONTWAIT))
        guard count > 1, bytes[0] == UInt8(ascii: "E"), bytes[1] != 0 else { return nil }
        let text = bytes[1..<count].prefix { $0 != 0 && $0 != UInt8(ascii: "\n") }
        var error = PostgresError(
            .server(.insufficientResources), doing, String(decoding: text, as: UTF8.self))
        error.isForkFailure = true
        return error
    }

    /// Builds the error for a failed connection attempt, and extracts the SQLSTATE from libpq's message if
    /// there is one. A message looks like "… FATAL:  57P03: the database system is starting up". The pattern
    /// does not match on "FATAL", because the server may translate that word.
    private func connectError(_ doing: String) -> PostgresError {
        let text = message
        if let match = text.firstMatch(of: #/:  ([0-9A-Z]{5}): /#) {
            return PostgresError(
                .server(SQLState(String(match.1))), doing, String(text[match.range.upperBound...]))
        }
        return PostgresError(.unreachable, doing, text)
    }

    func wait(for events: Int16, until deadline: Deadline) -> Bool {
        while true {
            // The socket is fetched in each iteration, because libpq may switch to another socket while it
            // connects.
            var wait = pollfd(fd: PQsocket(connection), events: events, revents: 0)
            let count = poll(&wait, 1, deadline.pollTimeout)
            if count > 0 { return true }
            if count < 0, errno != EINTR { return true }
            if deadline.isPast { return false }
        }
    }

    private static func start(_ parameters: [String: String]) -> OpaquePointer? {
        let sorted = parameters.sorted { $0.key < $1.key }
        return withCStrings(sorted.map(\.key)) { keywords in
            withCStrings(sorted.map(\.value)) { values in PQconnectStartParams(keywords, values, 0) }
        }
    }
}

/// Calls `body` with `strings` as a null-terminated array of C strings. A nil element becomes a null pointer.
/// The array is valid only during the call.
private func withCStrings<Result>(
    _ strings: [String?], _ body: (UnsafePointer<UnsafePointer<CChar>?>?) -> Result
) -> Result {
    let copies = strings.map { string in string.flatMap { strdup($0) } }
    defer { for copy in copies { free(copy) } }
    let pointers = copies.map { copy in copy.map { UnsafePointer($0) } } + [nil]
    return pointers.withUnsafeBufferPointer { body($0.baseAddress) }
}
