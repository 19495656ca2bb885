internal import Platform
package import Supervision

/// The contents of Postgres's control file (global/pg_control), parsed from the output of `pg_controldata`.
package struct ControlData: Hashable, Sendable {
    /// The "Database cluster state" in the control file.
    package enum State: Hashable, Sendable {
        /// Postgres was stopped cleanly as a primary, so the WAL ends with the shutdown checkpoint.
        case shutDown
        case shutDownInRecovery
        /// Postgres was in recovery when it last wrote the file.
        case inRecovery
        /// Postgres was a running primary when it last wrote the file.
        case inProduction
        /// Postgres was in a transitional state, such as starting or stopping as a primary. The value is the
        /// text that `pg_controldata` printed.
        case between(String)
    }

    package var systemIdentifier: UInt64
    package var state: State
    var checkpoint: LSN
    var checkpointTimeline: Timeline
    /// The minimum recovery point and its timeline. Both are zero if Postgres was not in recovery.
    var minimumRecovery: WALPosition
    package var segmentBytes: UInt64
    /// The REDO location of the latest checkpoint, where replay begins after a crash.
    package var redo: LSN
    var properties: DataProperties
    /// Whether `wal_level` was `minimal`, which is what pg_resetwal writes. Postgres then can't start as a
    /// standby.
    var isWALMinimal: Bool
    /// The primary's values of the settings that a standby must match or exceed, such as `max_connections`.
    /// The keys are the names used in postgresql.conf.
    package var required: [String: Int]

    /// The newest timeline that this data directory is known to have reached. For a while after a promotion,
    /// the latest checkpoint is still on the old timeline, but the minimum recovery point is already on the
    /// new timeline.
    package var timeline: Timeline { max(checkpointTimeline, minimumRecovery.timeline) }

    /// A lower bound for the position at which the local WAL ends.
    var position: WALPosition {
        WALPosition(timeline: timeline, lsn: max(checkpoint, minimumRecovery.lsn))
    }

    package var wasRecovering: Bool { state == .shutDownInRecovery || state == .inRecovery }

    /// Runs `pg_controldata` on `directory`, or by default on the data directory of `instance`, and parses
    /// the output.
    ///
    /// - Throws: If the program fails, or if the control file is damaged. Damage is detected from the
    ///   program's warning, because `pg_controldata` still prints the values and exits with status 0.
    package static func read(_ instance: PostgresInstance, directory: String? = nil) throws -> ControlData {
        let directory = directory ?? instance.dataDirectory
        // A running server rewrites the control file in place, so a read may see a partial write. The file
        // counts as damaged only after three bad reads.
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

    /// A substring of the error message that Postgres's SQL functions return if the control file is damaged.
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
        minimumRecovery = WALPosition(
            timeline: try value("Min recovery ending loc's timeline") { Timeline($0) },
            lsn: try value("Minimum recovery ending location") { LSN($0) })
        segmentBytes = try value("Bytes per WAL segment") { text in
            UInt64(text).flatMap { $0.nonzeroBitCount == 1 && (1 << 20...1 << 30).contains($0) ? $0 : nil }
        }
        redo = try value("Latest checkpoint's REDO location") { LSN($0) }
        properties = DataProperties(
            ofLocalDataWith: try field("Data page checksum version"), segmentBytes: segmentBytes)
        isWALMinimal = fields["wal_level setting"] == "minimal"
        required = [:]
        for (name, setting) in Self.settingNames {
            required[setting] = try value("\(name) setting"[...]) { Int($0) }
        }
    }

    /// The settings in `required`. Each pair has the abbreviated name that `pg_controldata` prints, and the
    /// full name of the setting.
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

    /// Returns the position at which the WAL of a cleanly stopped primary ends, which is the end of the
    /// shutdown checkpoint record. Standbys that were connected during the shutdown have flushed exactly up
    /// to this position. Returns nil unless `state` is `shutDown`.
    func end(of directory: String) throws -> WALPosition? {
        guard state == .shutDown else { return nil }
        let length = try recordLength(at: checkpoint, in: directory)
        let end = WALPageLayout(segmentBytes: segmentBytes).end(ofRecordAt: checkpoint, length: length)
        return WALPosition(timeline: checkpointTimeline, lsn: end)
    }

    /// Reads the length of the WAL record at `position`, which is stored in the record's first four bytes.
    /// Those bytes never cross a page boundary, because records are aligned to eight bytes.
    private func recordLength(at position: LSN, in directory: String) throws -> UInt64 {
        let name = WALNames.segment(position, timeline: checkpointTimeline, segmentBytes: segmentBytes)
        let path = "\(directory)/pg_wal/\(name)"
        let bytes = try Files.read(path, at: position.bytes % segmentBytes, count: 4)
        let length = UInt64(littleEndianBytes: bytes)
        // A valid length is at least the 24-byte record header, and a checkpoint record is much smaller than
        // one page.
        guard bytes.count == 4, (24...8192).contains(length) else {
            throw PostgresError.refused(
                "reading the shutdown checkpoint",
                "\(path) holds no record at \(position), where pg_control expects the checkpoint. So the "
                    + "agent can't tell where this member's WAL ends. Possible cause: the file is damaged")
        }
        return length
    }
}

/// Computes the positions of WAL records that cross page boundaries. As defined in Postgres's
/// access/xlog_internal.h, each 8 kB page has a header of 24 bytes, and the first page of a segment has a
/// header of 40 bytes.
package struct WALPageLayout {
    package static let pageBytes: UInt64 = 8192
    package var segmentBytes: UInt64

    package init(segmentBytes: UInt64) { self.segmentBytes = segmentBytes }

    private func headerBytes(at page: UInt64) -> UInt64 { page % segmentBytes == 0 ? 40 : 24 }

    /// Returns the LSN of the record that follows a record ending at `end`. If `end` is on a page boundary,
    /// the next record begins after the page header.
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
