internal import Platform
public import Supervision

/// The present, as the primary names it for a restore. A commit follows it in the WAL, so a replay to this
/// position or to an earlier time ends by reaching its target.
public struct RestoreMark: Hashable, Codable, Sendable {
    public var lsn: LSN
    /// The primary's clock, in microseconds since 1970.
    public var time: Int64
    /// Why the WAL with that commit is not in the archive.
    public var failure: String?

    /// The longest wait for the archiver.
    public static let timeout = Duration.seconds(40)

    /// Ends the current WAL segment and returns its name. If nothing was written since the last switch,
    /// `pg_switch_wal` returns the start of the new, empty segment. From PostgreSQL 17 on `pg_walfile_name`
    /// maps that position to the new segment, so the statement asks for the byte before it.
    static let switchStatement = "select pg_walfile_name(pg_switch_wal() - 1)"

    /// Has the local primary commit, end its segment and archive it. Blocks.
    public init(on instance: PostgresInstance) throws {
        let deadline = Deadline.after(Self.timeout)
        let session = try instance.openSession(until: .after(.seconds(5)))
        func row(_ statement: String, _ values: [String] = []) throws -> [String] {
            try session.query(statement, values, until: deadline + .seconds(2)).first?.map { $0 ?? "" }
                ?? []
        }
        let time = RestoreTime.now.microseconds
        let now = try row("select pg_current_wal_insert_lsn(), failed_count from pg_stat_archiver")
        guard now.count == 2, let lsn = LSN(now[0]) else {
            throw BackupError("Postgres reported no WAL position")
        }
        (self.lsn, self.time) = (lsn, time)
        _ = try row("select pg_current_xact_id()")
        let segment = try row(Self.switchStatement).joined()
        // The status file of an archived segment may be gone after a checkpoint, with the segment.
        let (status, file) = (
            instance.data("pg_wal/archive_status/\(segment)"), instance.data("pg_wal/\(segment)")
        )
        let start = BootClock.now()
        while !Files.exists(status + ".done"), Files.exists(file) {
            // The archiver tries three times before it rests.
            let fails =
                try row("select failed_count >= $1::bigint + 3 from pg_stat_archiver", [now[1]]) == ["t"]
            if fails || deadline.isPast {
                let isOurs = try row("show archive_command") == [instance.pushScript.archiveCommand]
                let cause = (isOurs ? instance.pushScript.lastError : nil).map { ": " + $0 } ?? ""
                let why = fails ? "archive_command fails" + cause : "the archiver is behind"
                failure = "the primary has not archived segment \(segment): \(why)"
                return
            }
            Deadline.pause(Deadline.rest(since: start, within: .milliseconds(20) ... .milliseconds(500)))
        }
    }
}
