internal import Platform
package import Supervision

/// What Postgres's control file says, as `pg_controldata` prints it.
package struct ControlData: Hashable, Sendable {
    package enum State: Hashable, Sendable {
        /// Postgres was stopped cleanly as a primary, so the WAL ends with the shutdown checkpoint.
        case shutDown
        case shutDownInRecovery
        /// Postgres was in recovery when it last wrote the file.
        case inRecovery
        /// Postgres was a running primary when it last wrote the file.
        case inProduction
        /// Postgres was starting or stopping as a primary.
        case between(String)
    }

    package var systemIdentifier: UInt64
    package var state: State
    var checkpoint: LSN
    var checkpointTimeline: Timeline
    /// The minimum recovery point; zero when Postgres was not in recovery.
    var minimumRecovery: Position
    package var segmentBytes: UInt64
    /// Where replay begins after a crash.
    package var redo: LSN
    var properties: DataProperties
    /// Settings of the primary that a standby must not be below, by their names in postgresql.conf.
    package var required: [String: Int]

    /// The newest timeline that this directory certainly was on. After a promotion the checkpoint is still
    /// the old timeline's for a while, but the minimum recovery point is not.
    package var timeline: Timeline { max(checkpointTimeline, minimumRecovery.timeline) }

    /// A lower bound for the end of the WAL.
    var position: Position {
        Position(timeline: timeline, lsn: max(checkpoint, minimumRecovery.lsn))
    }

    package var wasRecovering: Bool { state == .shutDownInRecovery || state == .inRecovery }

    /// - Throws: also when the file is damaged. `pg_controldata` then only warns, prints what it has read,
    ///   and exits with 0.
    package static func read(_ instance: PostgresInstance, directory: String? = nil) throws -> ControlData {
        let directory = directory ?? instance.dataDirectory
        // A running server rewrites the file in place, so a single read may be torn.
        for _ in 1...3 {
            let (exit, output, error) = try ChildProcess.run(
                instance.program("pg_controldata"), ["-D", directory],
                environment: PostgresInstance.plainEnvironment, until: .after(.seconds(10)))
            if !(output + error).contains("untrustworthy") {
                if exit.isSuccess { return try ControlData(parsing: output) }
                let said = PostgresInstance.errorLines(error.isEmpty ? output : error)
                throw PostgresError.refused("pg_controldata", "\(exit): \(said)")
            }
            Deadline.pause(.milliseconds(10))
        }
        throw PostgresError.refused(
            "reading the control file \(directory)/global/pg_control",
            "the file is damaged: its checksum or its version does not match. The tables may be intact, so "
                + "keep this directory, and see \"The control file is damaged\" in the manual")
    }

    /// A part of the error that the server's own functions give for a damaged file.
    static let checksumError = "CRC checksum does not match value stored in"

    package init(parsing text: String) throws {
        var fields: [Substring: String] = [:]
        for line in text.split(separator: "\n") {
            guard let colon = line.firstIndex(of: ":") else { continue }
            let value = line[line.index(after: colon)...].drop { $0 == " " }
            fields[line[..<colon]] = String(value)
        }
        func field(_ name: Substring) throws -> String {
            guard let value = fields[name] else {
                throw PostgresError.refused("pg_controldata", "its output has no line '\(name)'")
            }
            return value
        }
        func value<Value>(_ name: Substring, _ read: (String) -> Value?) throws -> Value {
            let text = try field(name)
            guard let value = read(text) else {
                throw PostgresError.refused("pg_controldata", "'\(name)' is '\(text)'")
            }
            return value
        }
        systemIdentifier = try value("Database system identifier") { UInt64($0) }
        state = Self.state(try field("Database cluster state"))
        checkpoint = try value("Latest checkpoint location") { LSN($0) }
        checkpointTimeline = try value("Latest checkpoint's TimeLineID") { Timeline($0) }
        minimumRecovery = Position(
            timeline: try value("Min recovery ending loc's timeline") { Timeline($0) },
            lsn: try value("Minimum recovery ending location") { LSN($0) })
        segmentBytes = try value("Bytes per WAL segment") { text in
            UInt64(text).flatMap { $0.nonzeroBitCount == 1 && (1 << 20...1 << 30).contains($0) ? $0 : nil }
        }
        redo = try value("Latest checkpoint's REDO location") { LSN($0) }
        properties = DataProperties(
            ofLocalDataWith: try field("Data page checksum version"), segmentBytes: segmentBytes)
        required = [:]
        for (name, setting) in Self.settingNames {
            required[setting] = try value("\(name) setting"[...]) { Int($0) }
        }
    }

    /// The required settings as pg_controldata abbreviates them, and their full names.
    private static let settingNames = [
        ("max_connections", "max_connections"), ("max_worker_processes", "max_worker_processes"),
        ("max_wal_senders", "max_wal_senders"), ("max_prepared_xacts", "max_prepared_transactions"),
        ("max_locks_per_xact", "max_locks_per_transaction"),
    ]

    private static func state(_ text: String) -> State {
        switch text {
        case "shut down": .shutDown
        case "shut down in recovery": .shutDownInRecovery
        case "in archive recovery": .inRecovery
        case "in production": .inProduction
        default: .between(text)
        }
    }

    /// Where the WAL of a cleanly stopped primary ends: the end of the shutdown checkpoint's record. Its
    /// standbys have flushed exactly this if they were connected.
    func end(of directory: String) throws -> Position? {
        guard state == .shutDown else { return nil }
        let length = try recordLength(at: checkpoint, in: directory)
        let end = WALPages(segmentBytes: segmentBytes).end(ofRecordAt: checkpoint, length: length)
        return Position(timeline: checkpointTimeline, lsn: end)
    }

    /// The first four bytes of a record are its length; records begin at multiples of eight, so no page
    /// border cuts them.
    private func recordLength(at position: LSN, in directory: String) throws -> UInt64 {
        let name = WALNames.segment(position, timeline: checkpointTimeline, segmentBytes: segmentBytes)
        let path = "\(directory)/pg_wal/\(name)"
        let bytes = try Files.read(path, at: position.bytes % segmentBytes, count: 4)
        let length = UInt64(littleEndianBytes: bytes)
        // 24 bytes of header; a checkpoint's record is far below one page.
        guard bytes.count == 4, (24...8192).contains(length) else {
            throw PostgresError.refused(
                "reading the shutdown checkpoint",
                "\(path) holds no record at \(position), where pg_control expects the checkpoint. So the "
                    + "agent can't tell where this member's WAL ends. Possible cause: the file is damaged")
        }
        return length
    }
}

/// The page layout of WAL, to follow a record over page borders (access/xlog_internal.h: a header of 24 bytes
/// on each page of 8 kB, 40 on the first one of a segment).
package struct WALPages {
    package static let pageBytes: UInt64 = 8192
    package var segmentBytes: UInt64

    package init(segmentBytes: UInt64) { self.segmentBytes = segmentBytes }

    private func headerBytes(at page: UInt64) -> UInt64 { page % segmentBytes == 0 ? 40 : 24 }

    /// A record that begins on a new page begins after the page's header.
    package func start(ofRecordAfter end: LSN) -> LSN {
        end.bytes % Self.pageBytes == 0 ? LSN(end.bytes + headerBytes(at: end.bytes)) : end
    }

    func end(ofRecordAt start: LSN, length: UInt64) -> LSN {
        var left = (length + 7) & ~7
        var at = start.bytes
        while true {
            let pageEnd = (at / Self.pageBytes + 1) * Self.pageBytes
            if left <= pageEnd - at { return LSN(at + left) }
            left -= pageEnd - at
            at = pageEnd + headerBytes(at: pageEnd)
        }
    }
}
