internal import CPostgres
internal import Glibc
internal import Platform
internal import Supervision

extension Connection {
    /// One row of an answer, or its end. It is valid only during the call that shows it.
    struct Piece {
        fileprivate let result: OpaquePointer

        /// The tag, such as "SELECT 3", at the end of an answer; nil for a row.
        var commandTag: String? {
            PQntuples(result) > 0 ? nil : PQcmdStatus(result).map { String(cString: $0) } ?? ""
        }

        var columns: [(name: String, type: UInt32)] {
            (0..<PQnfields(result)).map { column in
                (PQfname(result, column).map { String(cString: $0) } ?? "", PQftype(result, column))
            }
        }

        /// The values of a row, with nil for NULL.
        var cells: [UnsafeRawBufferPointer?] {
            (0..<PQnfields(result)).map { column in
                guard PQgetisnull(result, 0, column) == 0 else { return nil }
                return UnsafeRawBufferPointer(
                    start: PQgetvalue(result, 0, column), count: Int(PQgetlength(result, 0, column)))
            }
        }
    }

    /// Asks a walsender for the WAL at this position, and waits for the first of it. Drop the session then.
    ///
    /// - Throws: the server's refusal.
    func tryStreaming(from position: Position, slot: String? = nil, until deadline: Deadline)
        throws(PostgresError)
    {
        let doing = "streaming from \(position)"
        let start = "START_REPLICATION " + (slot.map { "SLOT \($0) " } ?? "")
        guard PQsendQuery(connection, start + "\(position.lsn) TIMELINE \(position.timeline)") == 1,
            PQflush(connection) == 0
        else { throw broken(.lost, doing) }
        var isCopying = false
        while true {
            var message: UnsafeMutablePointer<CChar>?
            if isCopying, case let length = PQgetCopyData(connection, &message, 1), length != 0 {
                defer { PQfreemem(message) }
                if length > 0, message?.pointee == CChar(UInt8(ascii: "w")) { return }
                isCopying = length > 0
            } else if !isCopying, PQisBusy(connection) == 0 {
                guard let result = PQgetResult(connection) else { return }
                defer { PQclear(result) }
                if PQresultStatus(result) == PGRES_FATAL_ERROR { throw error(of: result, doing) }
                guard PQresultStatus(result) == PGRES_COPY_BOTH else { return }
                isCopying = true
            } else {
                // A server without newer WAL sends nothing.
                guard wait(for: Int16(POLLIN), until: deadline) else { return }
                guard PQconsumeInput(connection) == 1 else { throw broken(.lost, doing) }
            }
        }
    }

    /// Runs a statement whose time and answer grow with the database: it has no deadline but ends when it is
    /// called off, and its rows are shown one by one. Drop the session after any error.
    func stream(
        _ statement: String, _ values: [String?] = [], isBinary: Bool = false,
        until cancellation: Cancellation,
        each take: (Piece) throws -> Void
    ) throws {
        let doing = "'\(statement.split(whereSeparator: \.isWhitespace).joined(separator: " ").prefix(80))'"
        func advance(_ events: Int32) throws {
            try cancellation.check(doing)
            guard wait(for: Int16(events), until: .after(.milliseconds(100))) else { return }
            guard PQconsumeInput(connection) == 1 else { throw broken(.lost, doing) }
        }
        guard send(statement, values, isBinary: isBinary) == 1, PQsetSingleRowMode(connection) == 1 else {
            throw broken(.lost, doing)
        }
        while case let flushed = PQflush(connection), flushed != 0 {
            if flushed < 0 { throw broken(.lost, doing) }
            try advance(POLLIN | POLLOUT)
        }
        while true {
            while PQisBusy(connection) == 1 { try advance(POLLIN) }
            guard let result = PQgetResult(connection) else { return }
            defer { PQclear(result) }
            switch PQresultStatus(result) {
            case PGRES_SINGLE_TUPLE, PGRES_TUPLES_OK, PGRES_COMMAND_OK: try take(Piece(result: result))
            default: throw error(of: result, doing)
            }
        }
    }
}
