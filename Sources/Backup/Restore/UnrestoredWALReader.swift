internal import Glibc
internal import Platform
internal import Postgres
internal import Supervision

/// Uses pg_waldump to read the transactions in the archived WAL after the LSN at which a restore stopped.
/// `MissedCommitDetector` uses their timestamps to check that the restore missed no commit from before its
/// target time.
struct UnrestoredWALReader {
    private let restore: Restore
    private let segmentBytes: UInt64
    /// The history of the timeline that the restore followed.
    private let history: TimelineHistory
    private let start: LSN

    init(_ restore: Restore) throws {
        let (control, wal) = (
            try ControlData.read(restore.instance), WALDirectory(restore.instance.dataDirectory)
        )
        guard let start = try wal.history(control.timeline)?.start else {
            throw BackupError(
                "the restored data has no history file of timeline \(control.timeline), "
                    + "which would show where WAL replay ended")
        }
        (self.restore, self.start, segmentBytes) = (restore, start, control.segmentBytes)
        history = try wal.history(restore.plan.timeline) ?? TimelineHistory(parsing: "")
    }

    /// Passes the transactions to `order` until it has reached a decision. At most two WAL segments are on
    /// disk at a time. The second is needed because a record may continue in the next segment.
    func read(into order: inout MissedCommitDetector, _ isWanted: () -> Bool) throws {
        let first = start.bytes / segmentBytes
        let last = max(first, (restore.plan.end.bytes - 1) / segmentBytes)
        try fetch(first, isWanted)
        for number in first...last where !order.isDecided {
            if number < last { try fetch(number + 1, isWanted) }
            for (position, time) in try transactions(in: number, upTo: min(number + 1, last), isWanted)
            where position >= start && position.bytes / segmentBytes == number {
                order.handleTransactionEnd(time, at: position)
            }
            try Files.removeDurably(path(number))
        }
        if order.stop == nil {
            throw BackupError(
                "pg_waldump finds no transaction in the archived WAL after \(start), where the restore "
                    + "ended. This check can't tell whether the database was idle or WAL is missing")
        }
    }

    /// Returns the local path for the fetched segment with the given number. pg_waldump cannot follow
    /// timeline switches, so every file is named as if it belonged to timeline 1.
    private func path(_ number: UInt64) -> String {
        restore.workDirectory + "/"
            + WALNames.segment(LSN(number * segmentBytes), timeline: 1, segmentBytes: segmentBytes)
    }

    private func fetch(_ number: UInt64, _ isWanted: () -> Bool) throws {
        let timeline = history.timeline(of: number, segmentBytes: segmentBytes, newest: restore.plan.timeline)
        let name = WALNames.segment(
            LSN(number * segmentBytes), timeline: timeline, segmentBytes: segmentBytes)
        let words = ["--pg1-path=\(restore.instance.dataDirectory)", "archive-get", name, path(number)]
        try restore.tool.run(words, within: nil, isWanted: isWanted)
    }

    private func transactions(in first: UInt64, upTo last: UInt64, _ isWanted: () -> Bool) throws -> [(
        LSN, RestoreTime
    )] {
        var found: [(LSN, RestoreTime)] = []
        let arguments = ["--rmgr=Transaction", path(first), path(last)]
        let end = try restore.instance.dumpWAL(arguments, isWanted: isWanted) {
            if let transaction = Self.transaction(in: $0) { found.append(transaction) }
        }
        if end == nil { throw BackupError("the restore was stopped") }
        return found
    }

    /// Parses the LSN and timestamp from a pg_waldump line such as `… lsn: 0/03000060, prev …, desc: COMMIT
    /// 2026-12-18 14:00:00.250000 UTC`. Lines for aborts and for the end of prepared transactions are parsed
    /// too, and any other line returns nil.
    ///
    /// The parser uses C string functions, because a segment can have 400,000 such lines and a regular
    /// expression would be too slow.
    static func transaction(in line: String) -> (LSN, RestoreTime)? {
        line.withCString { text in
            guard let place = strstr(text, "lsn: "),
                let kind = strstr(place, "desc: COMMIT") ?? strstr(place, "desc: ABORT"),
                let dash = strstr(kind, "-")
            else { return nil }
            let lsn = numbers(2, at: place + 5, radix: 16).map(UInt64.init(clamping:))
            let date = numbers(7, at: dash - 4, radix: 10).map(Int32.init(clamping:))
            var parts = tm()
            (parts.tm_year, parts.tm_mon, parts.tm_mday) = (date[0] - 1900, date[1] - 1, date[2])
            (parts.tm_hour, parts.tm_min, parts.tm_sec) = (date[3], date[4], date[5])
            let time = RestoreTime(microseconds: Int64(timegm(&parts)) * 1_000_000 + Int64(date[6]))
            return (LSN(lsn[0] << 32 | lsn[1]), time)
        }
    }

    /// Parses `count` numbers from the text at `start`. The numbers are separated by any single character.
    private static func numbers(_ count: Int, at start: UnsafeMutablePointer<CChar>, radix: Int32) -> [Int] {
        var (next, end) = (start, UnsafeMutablePointer<CChar>?.none)
        return (0..<count).map { _ in
            let number = strtol(next, &end, radix)
            if let end { next = end.pointee == 0 ? end : end + 1 }
            return number
        }
    }
}
