internal import Platform
internal import Supervision

/// Prepares a planned stop while clients still write (docs/internals/postgres.md: Stopping).
struct Checkpoint {
    /// The application name of the next primary; nil when this one stays.
    let successor: String?

    /// Resending this much of a segment takes no noticeable time.
    private static let negligibleBytes = 1 << 20
    /// A successor that takes longer gets the rest while Postgres stops.
    private static let successorTimeout = Duration.seconds(5)

    func run(in context: OperationContext) throws {
        let session = try context.openSession()
        _ = try session.query("checkpoint", until: Deadline.after(.seconds(600)))
        if let successor { try beginSegment(for: successor, session, in: context) }
    }

    /// Switches to a new WAL segment. Before a standby acknowledges anything to a new primary, it fetches the
    /// last segment from its beginning, once for each of the two timelines. Clients wait for that, so the
    /// segment should be almost empty. With `archive_mode` the shutdown itself switches, and has to fill the
    /// rest of the segment first: there a new segment would be the slowest.
    private func beginSegment(for successor: String, _ session: Session, in context: OperationContext) throws
    {
        let end = try session.query(
            """
            select pg_switch_wal() from pg_walfile_name_offset(pg_current_wal_lsn())
            where file_offset > $1 and current_setting('archive_mode') = 'off'
            """,
            [String(Self.negligibleBytes)], until: context.deadline)
        if end.value == nil { return }
        // This record makes every member create the new segment now.
        _ = try session.query(SyncCommit.emptyRecord, until: context.deadline)
        let values = [successor, "\(try SyncCommit(context: context).flushed(session))"]
        let holder = "select pid from pg_stat_replication where application_name = $1 and flush_lsn >= $2"
        let limit = Deadline.after(Self.successorTimeout)
        while !Deadline.isPast(limit), try session.query(holder, values, until: context.deadline).value == nil
        {
            Deadline.pause(.milliseconds(20))
        }
    }
}
