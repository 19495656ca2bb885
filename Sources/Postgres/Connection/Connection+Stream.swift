internal import CPostgres
internal import Glibc
internal import Platform
internal import Supervision

/// Reads data that arrives as a stream: WAL from a walsender, and large query results row by row.
extension Connection {
    /// One row of a streamed query result, or the marker for the end of the result. A value is valid only
    /// inside the callback that receives it, because libpq's memory is freed afterwards.
    struct StreamedRow {
        fileprivate let result: OpaquePointer

        /// The command tag, such as "SELECT 3", if this piece marks the end of the result; nil if it is a
        /// row.
        var commandTag: String? {
            PQntuples(result) > 0 ? nil : PQcmdStatus(result).map { String(cString: $0) } ?? ""
        }

        var columns: [(name: String, type: UInt32)] {
            (0..<PQnfields(result)).map { column in
                (PQfname(result, column).map { String(cString: $0) } ?? "", PQftype(result, column))
            }
        }

        /// The column values of this row, with nil for NULL.
        var cells: [UnsafeRawBufferPointer?] {
            (0..<PQnfields(result)).map { column in
                guard PQgetisnull(result, 0, column) == 0 else { return nil }
                return UnsafeRawBufferPointer(
                    start: PQgetvalue(result, 0, column), count: Int(PQgetlength(result, 0, column)))
            }
        }
    }

    /// Tests whether a walsender can stream from `position`, by starting replication and waiting for the
    /// first WAL data. The connection can't be used afterwards.
    ///
    /// - Throws: The server's error, if the server refuses to stream from that position.
    func tryStreaming(from position: WALPosition, slot: String? = nil, until deadline: Deadline)
        throws(PostgresError)
    {
        try streamWAL(from: position, slot: slot, until: deadline) { _ in false }
    }

    /// Reads `count` bytes of WAL from a walsender, starting at `position`. The server must already have
    /// flushed that WAL. The connection can't be used afterwards.
    ///
    /// - Returns: The bytes, or nil if the server has already removed that WAL.
    func readWAL(from position: WALPosition, count: Int, until deadline: Deadline) throws(PostgresError)
        -> [UInt8]?
    {
        var bytes: [UInt8] = []
        do {
            try streamWAL(from: position, slot: nil, until: deadline) { piece in
                bytes += piece.prefix(count - bytes.count)
                return bytes.count < count
            }
        } catch {
            guard error.state?.code == "58P01" else { throw error }
            return nil
        }
        guard bytes.count == count else { throw PostgresError(.timedOut, "reading WAL from \(position)") }
        return bytes
    }

    /// Fetches the history file of `timeline` from a walsender. The result is empty for timeline 1. It is
    /// also empty if the server lacks the file, as can happen after a restore from a backup.
    func timelineHistory(of timeline: Timeline, until deadline: Deadline = .after(.seconds(3)))
        throws(PostgresError) -> TimelineHistory
    {
        guard timeline > 1 else { return TimelineHistory(parsing: "") }
        do {
            let text = try command("TIMELINE_HISTORY \(timeline)", until: deadline).first?.last
            return TimelineHistory(parsing: text.flatMap(\.self) ?? "")
        } catch {
            guard error.state?.code == "58P01" else { throw error }
            return TimelineHistory(parsing: "")
        }
    }

    /// Streams WAL from `position`, and passes each chunk to `take`. Returns when `take` returns false, when
    /// the timeline ends, or when the deadline passes.
    private func streamWAL(
        from position: WALPosition, slot: String?, until deadline: Deadline,
        _ take: (UnsafeRawBufferPointer) -> Bool
    ) throws(PostgresError) {
        // The header of an XLogData message holds a type byte, two LSNs and a timestamp.
        let headerBytes = 25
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
                if length >= headerBytes, let message, message.pointee == CChar(UInt8(ascii: "w")) {
                    let wal = UnsafeRawBufferPointer(
                        start: message + headerBytes, count: Int(length) - headerBytes)
                    if !take(wal) { return }
                }
                isCopying = length > 0
            } else if !isCopying, PQisBusy(connection) == 0 {
                guard let result = PQgetResult(connection) else { return }
                defer { PQclear(result) }
                if PQresultStatus(result) == PGRES_FATAL_ERROR { throw error(of: result, doing) }
                guard PQresultStatus(result) == PGRES_COPY_BOTH else { return }
                isCopying = true
            } else {
                // A timeout is not an error here, because a server that has no newer WAL sends nothing.
                guard wait(for: Int16(POLLIN), until: deadline) else { return }
                guard PQconsumeInput(connection) == 1 else { throw broken(.lost, doing) }
            }
        }
    }

    /// Runs a statement and passes its rows to `take` one at a time, followed by the end marker.
    ///
    /// This method is for statements whose duration and result size grow with the database. It therefore has
    /// no deadline, and is interrupted only through `cancellation`. The connection can't be used after any
    /// error.
    func stream(
        _ statement: String, _ values: [String?] = [], isBinary: Bool = false,
        until cancellation: Cancellation,
        each take: (StreamedRow) throws -> Void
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
            case PGRES_SINGLE_TUPLE, PGRES_TUPLES_OK, PGRES_COMMAND_OK: try take(StreamedRow(result: result))
            default: throw error(of: result, doing)
            }
        }
    }
}
