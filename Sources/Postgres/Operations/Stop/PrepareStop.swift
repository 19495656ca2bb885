internal import Platform
internal import Supervision

/// Prepares a planned stop while clients still write (docs/internals/switchover.md: Stopping).
struct PrepareStop {
    /// The application name of the next primary; nil when this one stays.
    let successor: String?
    /// The next primary's Postgres, which is prewarmed during the first checkpoint.
    var warming: Upstream?

    private static let progressInterval = Duration.seconds(1)
    /// Resending this much of a segment takes no noticeable time.
    private static let negligibleBytes = 1 << 20
    /// A successor that stands still for longer gets the rest while Postgres stops.
    private static let successorTimeout = Duration.seconds(5)
    /// Clients' commits wait behind each piece of filling, so the pieces are small.
    private static let pieceBytes = 1 << 20
    /// Filling leaves room for what clients write until the shutdown.
    private static let spareBytes = 3 << 19
    /// Larger segments are not filled.
    private static let mostPieces = 64

    /// - Returns: `CheckpointRounds.shortest`, and how many sessions were idle all along.
    @discardableResult
    func run(in context: OperationContext) throws -> (shortest: Duration?, idleSessions: Int) {
        let session = try context.openSession()
        let idle = try IdleSessions.names(on: session, until: context.deadline)
        var rounds = CheckpointRounds()
        let prewarm = warming.map { Prewarm($0, in: context) }
        defer { prewarm?.finish() }
        repeat { try checkpoint(&rounds, session, in: context) } while successor != nil && rounds.isAnotherDue
        if let bytes = prewarm?.finish(), bytes > 0 {
            Log.info("prewarmed the next primary", [("bytes", "\(bytes)")])
        }
        let idleSessions = try IdleSessions.names(on: session, until: context.deadline).intersection(idle)
            .count
        guard let successor else { return (nil, idleSessions) }
        // Where the disk can't keep up, more WAL only sets the successor back.
        guard rounds.hasBecomeShort else { return (rounds.shortest, idleSessions) }
        let mode = try session.query("select current_setting('archive_mode')", until: context.deadline).value
        let isFilled = try mode != "off" && fillSegment(session, in: context)
        // This one writes what has changed since, and in a nearly full segment creates the next.
        try checkpoint(&rounds, session, in: context)
        if try (mode == "off" ? beginSegment(session, in: context) : fillSegment(session, in: context))
            || isFilled
        {
            try StandbyFlush(standby: successor, timeout: Self.successorTimeout).wait(on: session)
        }
        return (rounds.shortest, idleSessions)
    }

    private func checkpoint(
        _ rounds: inout CheckpointRounds, _ session: Connection, in context: OperationContext
    ) throws {
        let began = BootClock.now()
        let former = rounds.shortest.map { "; the previous checkpoint took \($0.wholeSeconds) s" } ?? ""
        var nextProgress = Deadline.after(Self.progressInterval)
        try session.checkpoint {
            !context.cancellation.isCancelled
        } written: { bytes in
            guard nextProgress.isPast else { return }
            nextProgress = Deadline.after(Self.progressInterval)
            context.tell(.progress("\(bytes.byteSize) written in \(began.elapsed.wholeSeconds) s\(former)"))
        }
        rounds.ended(after: began.elapsed)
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
            select room, pg_logical_emit_message(true, 'matriarch', repeat('0', least($1::int, room)))
            from pg_control_init(), pg_walfile_name_offset(pg_current_wal_insert_lsn()),
                lateral (select bytes_per_wal_segment - file_offset - $2::int as room) rest
            where room > $1 / 8 and bytes_per_wal_segment <= $1 * $3::int
            """
        let values = [Self.pieceBytes, Self.spareBytes, Self.mostPieces].map(String.init)
        var least = Int.max
        _ = try session.query("begin", until: context.deadline)
        // Clients that write much begin the next segment meanwhile.
        while let room = try session.query(piece, values, until: context.deadline).value.flatMap({ Int($0) }),
            room < least
        {
            least = room
        }
        _ = try session.query("rollback", until: context.deadline)
        return least < .max
    }
}
