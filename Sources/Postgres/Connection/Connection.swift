internal import CPostgres
internal import Glibc
package import Platform

/// One libpq connection, used through libpq's asynchronous half only, so that every wait has an end.
///
/// Not thread-safe: one thread opens, uses and drops it. After an error of any kind but `.server` it is
/// broken.
package final class Connection {
    let connection: OpaquePointer
    var isLoggingPaused = false
    private(set) var isBroken = false
    /// The names under which the server keeps statements, by their text.
    private var prepared: [String: String] = [:]
    private var preparations = 0

    /// The rows of an answer as text, nil for NULL.
    package struct Rows {
        package var cells: [[String?]] = []

        package init(cells: [[String?]] = []) { self.cells = cells }

        package var first: [String?]? { cells.first }
        /// The values of the first column, without NULLs.
        var firstColumn: [String] { cells.compactMap { $0[0] } }
        /// The first column of the first row.
        package var value: String? { cells.first?.first ?? nil }
    }

    /// How many commits of this session Postgres has reported as done although their wait for the synchronous
    /// standbys was cancelled. Only commits with `client_min_messages` at `warning` or lower are counted.
    private(set) var cancelledWaits = 0

    /// Counts the warnings about cancelled waits, and drops all notices, which libpq would print to stderr.
    private static let receiveNotice: PQnoticeReceiver = { session, notice in
        guard let session, let routine = PQresultErrorField(notice, Int32(UInt8(ascii: "R"))),
            String(cString: routine) == "SyncRepWaitForLSN"
        else { return }
        Unmanaged<Connection>.fromOpaque(session).takeUnretainedValue().cancelledWaits += 1
    }

    private init(_ connection: OpaquePointer) { self.connection = connection }

    deinit { PQfinish(connection) }

    /// - Parameters:
    ///   - parameters: libpq's keywords. `host` should be a directory or an address: looking a name up
    ///     blocks.
    ///   - deadline: for the whole of it.
    package static func open(_ parameters: [String: String], until deadline: Deadline) throws(PostgresError)
        -> Connection
    {
        let doing = "connecting to \(parameters["host"] ?? "Postgres")"
        let started = start(parameters)
        guard let connection = started else { throw PostgresError(.lost, doing, "libpq is out of memory") }
        let session = Connection(connection)
        // This puts the SQLSTATE into the message, which is the only way to get it before the session is
        // established.
        PQsetErrorVerbosity(connection, PQERRORS_VERBOSE)
        PQsetNoticeReceiver(connection, Self.receiveNotice, Unmanaged.passUnretained(session).toOpaque())
        if PQstatus(connection) == CONNECTION_BAD { throw session.connectError(doing) }
        var step = PGRES_POLLING_WRITING
        while step != PGRES_POLLING_OK {
            if step == PGRES_POLLING_FAILED { throw session.connectError(doing) }
            let events = step == PGRES_POLLING_READING ? POLLIN : POLLOUT
            guard session.wait(for: Int16(events), until: deadline) else {
                throw PostgresError(.timedOut, doing)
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

    /// Runs one statement whose answer is one `bytea`; nil for NULL.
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

    /// Runs one of a few statements that are run again and again. The server plans it once: for a look at its
    /// views that is most of the work.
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

    /// After a timeout: drops the late answer, if all of it has come. The connection then works again.
    func resume() -> Bool {
        while PQconsumeInput(connection) == 1, PQisBusy(connection) == 0 {
            guard let result = PQgetResult(connection) else {
                isBroken = false
                return true
            }
            PQclear(result)
        }
        return false
    }

    /// Runs a command of the replication protocol, which takes no values.
    func command(_ text: String, until deadline: Deadline) throws(PostgresError) -> Rows {
        try answer(to: text, sent: PQsendQuery(connection, text), until: deadline)
    }

    /// What the server's roles keep instead of the password, so that the password itself is never sent.
    func verifier(of password: String, for role: String) throws(PostgresError) -> String {
        guard let text = PQencryptPasswordConn(connection, password, role, "scram-sha-256") else {
            throw broken(.lost, "encrypting the password of \(role)")
        }
        defer { PQfreemem(text) }
        return String(cString: text)
    }

    /// The PID of the session's backend.
    var backend: Int32 { PQbackendPID(connection) }

    var user: String { String(cString: PQuser(connection)) }
    var database: String { String(cString: PQdb(connection)) }

    var isInRecovery: Bool {
        PQparameterStatus(connection, "in_hot_standby").map { String(cString: $0) } == "on"
    }
    var serverVersion: Int { Int(PQserverVersion(connection)) }
    package var version: PostgresVersion { PostgresVersion(major: serverVersion / 10_000) }

    // MARK: the work

    /// - Parameter isBinary: whether the answer is binary; the values are always text.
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

    /// - Parameter take: is shown a result with rows, which is gone afterwards.
    private func receive(
        _ statement: String, sent: Int32, until deadline: Deadline, take: (OpaquePointer) -> Void
    ) throws(PostgresError) {
        // This text is built only on failure, because the poller queries every second.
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
        // PG_DIAG_SQLSTATE and PG_DIAG_MESSAGE_PRIMARY: character macros that Swift does not see.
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

    /// "… FATAL:  57P03: the database system is starting up"; the first word is in the server's language.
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
            // The socket is fetched each time, because libpq may have moved on to another one.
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

/// Calls `body` with a null-terminated array of C strings that lives as long as the call; nil stays null.
private func withCStrings<Result>(
    _ strings: [String?], _ body: (UnsafePointer<UnsafePointer<CChar>?>?) -> Result
) -> Result {
    let copies = strings.map { string in string.flatMap { strdup($0) } }
    defer { for copy in copies { free(copy) } }
    let pointers = copies.map { copy in copy.map { UnsafePointer($0) } } + [nil]
    return pointers.withUnsafeBufferPointer { body($0.baseAddress) }
}
