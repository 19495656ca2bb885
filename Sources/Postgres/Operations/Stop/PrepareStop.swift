internal import Consensus
internal import Platform
internal import Supervision

/// Prepares a planned stop while clients still write (docs/internals/switchover.md: Stopping).
struct PrepareStop {
    /// The application name of the next primary; nil when this one stays.
    let successor: String?
    /// The next primary's Postgres, which is prewarmed during the first checkpoint.
    var warming: Upstream?

    /// A checkpoint that takes longer is not repeated.
    private static let repeatTime = Timings.switchoverTimeout / 3
    /// Resending this much of a segment takes no noticeable time.
    private static let negligibleBytes = 1 << 20
    /// A successor that takes longer gets the rest while Postgres stops.
    private static let successorTimeout = Duration.seconds(5)
    /// Clients' commits wait behind each piece of filling, so the pieces are small.
    private static let pieceBytes = 1 << 20
    /// Filling leaves room for what clients write until the shutdown.
    private static let spareBytes = 3 << 19
    /// Larger segments are not filled.
    private static let mostPieces = 64

    func run(in context: OperationContext) throws {
        let session = try context.openSession()
        func checkpoint() throws { try session.checkpoint { !context.cancellation.isCancelled } }
        let (limit, surveyEnd) = (Deadline.after(Self.repeatTime), Deadline.after(Self.repeatTime * 2))
        let prewarm = warming.map { Prewarm($0, in: context) }
        defer { prewarm?.finish() }
        try checkpoint()
        if let bytes = prewarm?.finish(), bytes > 0 {
            Log.info("prewarmed the next primary", [("bytes", "\(bytes)")])
        }
        guard let successor else { return }
        context.sessionMover?.prepare(until: surveyEnd)
        let mode = try session.query("select current_setting('archive_mode')", until: context.deadline).value
        let isFilled = try mode != "off" && fillSegment(session, in: context)
        // This one writes what changed during the first, and in a nearly full segment creates the next.
        if !limit.isPast { try checkpoint() }
        if try (mode == "off" ? beginSegment(session, in: context) : fillSegment(session, in: context))
            || isFilled
        {
            try awaitFlush(by: successor, session, in: context)
        }
    }

    /// Switches to a new WAL segment. Before a standby acknowledges anything to a new primary, it fetches the
    /// last segment from its beginning, once for each of the two timelines. Clients wait for that, so the
    /// segment should be almost empty.
    ///
    /// - Returns: whether WAL was written.
    private func beginSegment(_ session: Connection, in context: OperationContext) throws -> Bool {
        try session.query(
            "select pg_switch_wal() from pg_walfile_name_offset(pg_current_wal_lsn()) where file_offset > $1",
            [String(Self.negligibleBytes)], until: context.deadline
        ).value != nil
    }

    /// With `archive_mode` the shutdown itself switches. It pads the segment and sends the padding to the
    /// standbys while clients wait, so the segment should be almost full. The filling is rolled back, and
    /// logical decoding passes it over.
    ///
    /// - Returns: whether WAL was written.
    private func fillSegment(_ session: Connection, in context: OperationContext) throws -> Bool {
        let piece = """
            select pg_logical_emit_message(true, 'matriarch', repeat('0', least($1::int, room)))
            from pg_control_init(), pg_walfile_name_offset(pg_current_wal_insert_lsn()),
                lateral (select bytes_per_wal_segment - file_offset - $2::int as room) rest
            where room > $1 / 8 and bytes_per_wal_segment <= $1 * $3::int
            """
        let values = [Self.pieceBytes, Self.spareBytes, Self.mostPieces].map(String.init)
        var pieces = 0
        _ = try session.query("begin", until: context.deadline)
        while pieces < Self.mostPieces, try session.query(piece, values, until: context.deadline).value != nil
        {
            pieces += 1
        }
        _ = try session.query("rollback", until: context.deadline)
        return pieces > 0
    }

    private func awaitFlush(by successor: String, _ session: Connection, in context: OperationContext) throws
    {
        // This record flushes all before it. After a switch it makes every member create the new segment now.
        _ = try session.query(SyncCommit.emptyRecord, until: context.deadline)
        let values = [successor, "\(try SyncCommit(context: context).flushed(session))"]
        let holder = "select pid from pg_stat_replication where application_name = $1 and flush_lsn >= $2"
        try Deadline.poll(for: Self.successorTimeout, every: .milliseconds(5)) {
            try session.query(holder, values, until: context.deadline).value != nil
        }
    }
}
