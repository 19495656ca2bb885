internal import Platform
public import Supervision

/// The primary's current WAL position and time, captured for use as the target of a restore.
///
/// Creating the value also commits a transaction after that position, and archives its WAL. Recovery to this
/// position, or to an earlier time, therefore reaches its target instead of failing at the end of the WAL.
public struct CurrentRestorePoint: Hashable, Codable, Sendable {
    public var lsn: LSN
    /// The time on the primary's clock, in microseconds since 1970.
    public var time: Int64
    /// The reason why the WAL segment with the commit after `lsn` was not archived; nil if it was archived.
    public var failure: String?

    /// The longest time to wait for Postgres' archiver to archive the segment.
    public static let timeout = Duration.seconds(40)

    /// The SQL that ends the current WAL segment and returns that segment's name.
    ///
    /// If nothing was written since the last switch, `pg_switch_wal` returns the start of the new, empty
    /// segment. From PostgreSQL 17 on, `pg_walfile_name` maps that position to the new segment, so the
    /// statement asks for the byte before that position.
    static let switchStatement = "select pg_walfile_name(pg_switch_wal() - 1)"

    /// Captures the position of the local primary, commits a transaction, and switches to a new WAL segment.
    /// It then blocks until the finished segment is archived, the archiver fails, or `timeout` expires.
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
        // A checkpoint may remove an archived segment together with its `.done` file, so a segment that is
        // gone also counts as archived.
        let (status, file) = (
            instance.data("pg_wal/archive_status/\(segment)"), instance.data("pg_wal/\(segment)")
        )
        let start = BootClock.now()
        while !Files.exists(status + ".done"), Files.exists(file) {
            // Postgres' archiver tries a file three times and then pauses, so waiting beyond three new
            // failures is pointless.
            let fails =
                try row("select failed_count >= $1::bigint + 3 from pg_stat_archiver", [now[1]]) == ["t"]
            if fails || deadline.isPast {
                let isOurs = try row("show archive_command") == [instance.pushScript.archiveCommand]
                let error = isOurs ? instance.pushScript.lastError(within: start.elapsed + .seconds(5)) : nil
                let cause = error.map { ": " + $0 } ?? ""
                let why = fails ? "archive_command fails" + cause : "the archiver is behind"
                failure = "the primary has not archived segment \(segment): \(why)"
                return
            }
            Deadline.pause(
                Deadline.growingPollInterval(since: start, within: .milliseconds(20) ... .milliseconds(500)))
        }
    }
}
