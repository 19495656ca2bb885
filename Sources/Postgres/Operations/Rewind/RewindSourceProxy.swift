internal import Glibc
internal import Platform

/// A proxy between pg_rewind and its source server. It hides the source's WAL segments, and all files in the
/// source's data directory that do not belong to Postgres.
///
/// pg_rewind lists and copies the whole data directory of its source, and has no option to exclude files. A
/// `lost+found` directory or a socket in that directory makes pg_rewind fail, and a FIFO makes it hang. So
/// pg_rewind connects to the Unix socket of this proxy instead. The proxy forwards each statement unchanged,
/// except that `SourceFileQueries.listing` replaces the statement that lists the files.
///
/// The class is `@unchecked Sendable` because, once `serving` has started the proxy's thread, only that
/// thread uses the mutable state.
final class RewindSourceProxy: @unchecked Sendable {
    /// The port number in the file name of the Unix socket. No TCP port is opened.
    private static let port = 1
    /// The largest message that is accepted from pg_rewind, in bytes. pg_rewind asks for up to a thousand
    /// paths in one message.
    private static let mostMessageBytes = 16 << 20
    private static let flushBytes = 64 << 10

    private let source: Connection
    private let stop = Cancellation()
    private var client: Int32 = -1
    private var output: [UInt8] = []
    private var statements: [String: String] = [:]
    private var bound: (statement: String, values: [String?], isBinary: Bool) = ("", [], false)

    private init(_ source: Connection) { self.source = source }

    /// Runs `body`, and meanwhile serves one connection on a Unix socket in `directory`. `body` receives the
    /// connection string for that socket.
    static func serving<Result>(
        _ source: Connection, in directory: String, _ body: (String) throws -> Result
    ) throws -> Result {
        let path = "\(directory)/.s.PGSQL.\(port)"
        let listener = try Sockets.listen(on: .unix(path), mode: 0o600)
        defer {
            close(listener)
            unlink(path)
        }
        let filter = RewindSourceProxy(source)
        let thread = try Thread.start(name: "rewind-relay") { filter.serve(listener) }
        defer {
            filter.stop.cancel()
            thread.join()
        }
        return try body("host=\(directory.asConninfoValue) port=\(port) user=relay dbname=relay")
    }

    private func serve(_ listener: Int32) {
        defer { if client >= 0 { close(client) } }
        do {
            while client < 0 {
                try wait(for: POLLIN, on: listener)
                guard let (fd, _) = try Sockets.accept(listener) else { continue }
                // The proxy asks for no password, so it accepts only processes of the agent's own user.
                if (try? Sockets.peerCredentials(fd).uid) == CurrentUser.uid {
                    client = fd
                } else {
                    close(fd)
                }
            }
            try greet()
            while try answer(try read(1)[0], MessageFieldReader(try readBody())) {}
        } catch {
            // The error is sent to pg_rewind, which reports it as an error of the source. If pg_rewind has
            // already exited, the error no longer matters.
            let state = (error as? PostgresError)?.state?.code ?? "08006"
            put("E", Self.text("SERROR") + Self.text("C" + state) + Self.text("M\(error)") + [0])
            put("Z", Array("I".utf8))
            if client >= 0 { try? flush() }
        }
    }

    // MARK: the protocol (PostgreSQL's manual: Message Formats)

    private func greet() throws {
        _ = try readBody()
        put("R", Self.number(0))
        let version = "\(source.version.major).\(source.serverVersion % 10000)"
        for (name, value) in [("server_version", version), ("standard_conforming_strings", "on")] {
            put("S", Self.text(name) + Self.text(value))
        }
        try ready()
    }

    /// Handles one protocol message from pg_rewind.
    ///
    /// - Returns: false if the message was Terminate, and true if more messages will follow.
    private func answer(_ kind: UInt8, _ message: MessageFieldReader) throws -> Bool {
        var message = message
        switch Unicode.Scalar(kind) {
        case "Q":
            try run(message.text(), [], isBinary: false)
            try ready()
        case "P":
            let name = message.text()
            statements[name] = message.text()
            put("1", [])
        case "B":
            _ = message.text()
            let statement = statements[message.text()] ?? ""
            // The parameter format codes are skipped, because pg_rewind sends all values as text.
            for _ in 0..<message.number(2) { _ = message.number(2) }
            let values = (0..<message.number(2)).map { _ in message.value() }
            bound = (statement, values, message.number(2) > 0 && message.number(2) == 1)
            put("2", [])
        // Describe needs no answer here, because `run` sends the row description with the first result.
        case "D": break
        case "E": try run(bound.statement, bound.values, isBinary: bound.isBinary)
        case "S": try ready()
        case "X": return false
        default:
            throw PostgresError.refused(
                "relaying pg_rewind", "pg_rewind sent a message of the unknown type \(kind)")
        }
        return true
    }

    private func run(_ asked: String, _ values: [String?], isBinary: Bool) throws {
        let isListing = asked.contains("pg_ls_dir")
        let statement = isListing ? SourceFileQueries.listing(major: source.version.major) : asked
        var isDescribed = false
        try source.stream(statement, values, isBinary: isBinary, until: stop) { piece in
            if !isDescribed { describe(piece.columns, isBinary: isBinary) }
            isDescribed = true
            if let tag = piece.commandTag { return put("C", Self.text(tag)) }
            let cells = piece.cells
            output.append(UInt8(ascii: "D"))
            output += Self.number(cells.reduce(6) { $0 + 4 + ($1?.count ?? 0) })
            output += Self.number(cells.count, bytes: 2)
            for cell in cells {
                output += Self.number(cell?.count ?? -1)
                if let cell { output.append(contentsOf: cell) }
            }
            if output.count >= Self.flushBytes { try flush() }
        }
    }

    private func describe(_ columns: [(name: String, type: UInt32)], isBinary: Bool) {
        if columns.isEmpty { return }
        var body = Self.number(columns.count, bytes: 2)
        for (name, type) in columns {
            // In this RowDescription field, the table OID and column number are 0 (no table), and the type
            // size and modifier are -1 (unspecified).
            body += Self.text(name) + Self.number(0, bytes: 6) + Self.number(Int(type))
            body += Self.number(-1, bytes: 6) + Self.number(isBinary ? 1 : 0, bytes: 2)
        }
        put("T", body)
    }

    private func ready() throws {
        put("Z", Array("I".utf8))
        try flush()
    }

    private func put(_ kind: Unicode.Scalar, _ body: [UInt8]) {
        output += [UInt8(ascii: kind)] + Self.number(body.count + 4) + body
    }

    private static func text(_ text: String) -> [UInt8] { Array(text.utf8) + [0] }

    private static func number(_ value: Int, bytes: Int = 4) -> [UInt8] {
        withUnsafeBytes(of: value.bigEndian) { Array($0[($0.count - bytes)...]) }
    }

    /// Reads the fields of a protocol message one after another. If the message is too short, the missing
    /// fields are read as empty or zero.
    private struct MessageFieldReader {
        private var rest: ArraySlice<UInt8>

        init(_ bytes: [UInt8]) { rest = bytes[...] }

        mutating func number(_ bytes: Int) -> Int { Int(bigEndianBytes: take(bytes)) }

        mutating func text() -> String {
            let length = rest.prefix { $0 != 0 }.count
            return String(decoding: take(length + 1).prefix(length), as: UTF8.self)
        }

        mutating func value() -> String? {
            let length = number(4)
            return length == UInt32.max ? nil : String(decoding: take(length), as: UTF8.self)
        }

        private mutating func take(_ count: Int) -> ArraySlice<UInt8> {
            defer { rest = rest.dropFirst(count) }
            return rest.prefix(count)
        }
    }

    // MARK: the socket

    private func readBody() throws -> [UInt8] {
        var head = MessageFieldReader(try read(4))
        let length = head.number(4)
        guard (4...Self.mostMessageBytes).contains(length) else {
            throw PostgresError.refused(
                "relaying pg_rewind", "pg_rewind sent a message with an invalid length of \(length) bytes")
        }
        return try read(length - 4)
    }

    private func read(_ count: Int) throws -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: count)
        try bytes.withUnsafeMutableBytes { buffer in
            try transfer(count, when: POLLIN) { done in
                recv(client, buffer.baseAddress?.advanced(by: done), count - done, Int32(MSG_DONTWAIT))
            }
        }
        return bytes
    }

    private func flush() throws {
        let flags = Int32(MSG_DONTWAIT | MSG_NOSIGNAL)
        try output.withUnsafeBytes { buffer in
            try transfer(buffer.count, when: POLLOUT) { done in
                send(client, buffer.baseAddress?.advanced(by: done), buffer.count - done, flags)
            }
        }
        output.removeAll(keepingCapacity: true)
    }

    private func transfer(_ count: Int, when event: Int32, _ step: (Int) -> Int) throws {
        var done = 0
        while done < count {
            let moved = step(done)
            if moved > 0 {
                done += moved
            } else if moved < 0, errno == EAGAIN || errno == EINTR {
                try wait(for: event, on: client)
            } else {
                throw PostgresError(
                    .lost, "relaying pg_rewind's queries to the source server",
                    "pg_rewind has closed its local connection to the agent")
            }
        }
    }

    private func wait(for event: Int32, on fd: Int32) throws {
        var wanted = pollfd(fd: fd, events: Int16(event), revents: 0)
        while poll(&wanted, 1, 100) <= 0 { try stop.check("relaying pg_rewind") }
    }
}
