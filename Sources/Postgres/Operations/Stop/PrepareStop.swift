internal import Platform
internal import Supervision

/// Prepares the primary for a planned stop while clients can still write, so that the shutdown itself is
/// short. It runs checkpoints, and before a switchover it also prepares the current WAL segment
/// (docs/internals/switchover.md: Stopping).
struct PrepareStop {
    /// The `application_name` of the standby that will be promoted, or nil if this member stays the primary.
    let successor: String?
    /// The connection details of the next primary, whose page cache is prewarmed during the checkpoints. It
    /// is nil if nothing is to be prewarmed.
    var warming: Upstream?

    private static let progressInterval = Duration.seconds(1)
    /// The amount of WAL in the current segment, in bytes, up to which no segment switch is needed. Sending
    /// this much to a standby again takes no noticeable time.
    private static let negligibleBytes = 1 << 20
    /// How long to wait for the next primary while its flush LSN makes no progress. After a timeout, that
    /// standby receives the remaining WAL during the shutdown.
    private static let successorTimeout = Duration.seconds(5)
    /// The size in bytes of each filler message that `fillSegment` writes. The messages are small, because
    /// clients' commits must wait behind each message.
    private static let pieceBytes = 1 << 20
    /// The number of bytes that `fillSegment` leaves free in the segment, for the WAL that clients write
    /// until the shutdown.
    private static let spareBytes = 3 << 19
    /// The size of the largest WAL segment that `fillSegment` fills, as a multiple of `pieceBytes`.
    private static let mostPieces = 64

    /// Runs the checkpoints and, if there is a successor, prepares the WAL segment.
    ///
    /// - Returns: the duration of the shortest checkpoint (nil without a successor), and the number of
    ///   sessions that were idle the whole time.
    @discardableResult
    func run(in context: OperationContext) throws -> (shortest: Duration?, idleSessions: Int) {
        let session = try context.openSession()
        let idle = try IdleSessions.names(on: session, until: context.deadline)
        var rounds = CheckpointRepeatPolicy()
        let prewarm = warming.map { Prewarm($0, in: context) }
        defer { prewarm?.finish() }
        repeat { try checkpoint(&rounds, session, in: context) } while successor != nil && rounds.isAnotherDue
        if let bytes = prewarm?.finish(), bytes > 0 {
            Log.info("prewarmed the next primary", [("bytes", "\(bytes)")])
        }
        let idleSessions = try IdleSessions.names(on: session, until: context.deadline).intersection(idle)
            .count
        guard let successor else { return (nil, idleSessions) }
        // If the checkpoints stayed slow, the disk can't keep up with the writes. The steps below would write
        // more WAL, and so only increase the next primary's lag.
        guard rounds.hasBecomeShort else { return (rounds.shortest, idleSessions) }
        let mode = try session.query("select current_setting('archive_mode')", until: context.deadline).value
        let isFilled = try mode != "off" && fillSegment(session, in: context)
        // This last checkpoint writes the pages that have changed since the previous one. If the current
        // segment is nearly full, the checkpoint also creates the next segment.
        try checkpoint(&rounds, session, in: context)
        if try (mode == "off" ? beginSegment(session, in: context) : fillSegment(session, in: context))
            || isFilled
        {
            try StandbyFlushWaiter(standby: successor, timeout: Self.successorTimeout).wait(on: session)
        }
        return (rounds.shortest, idleSessions)
    }

    private func checkpoint(
        _ rounds: inout CheckpointRepeatPolicy, _ session: Connection, in context: OperationContext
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

    /// Switches to a new WAL segment, unless the current segment is almost empty.
    ///
    /// Before a standby acknowledges any commit to a new primary, it fetches the last segment from its
    /// beginning, once for each of the two timelines. Clients wait for that transfer, so the segment should
    /// be almost empty.
    ///
    /// - Returns: whether WAL was written.
    private func beginSegment(_ session: Connection, in context: OperationContext) throws -> Bool {
        try session.query(
            "select pg_switch_wal() from pg_walfile_name_offset(pg_current_wal_lsn()) where file_offset > $1",
            [String(Self.negligibleBytes)], until: context.deadline
        ).value != nil
    }

    /// Fills most of the current WAL segment with logical messages. Their transaction is rolled back, so
    /// logical decoding skips them.
    ///
    /// With `archive_mode` on, the shutdown itself switches to a new segment. It pads the current segment and
    /// sends the padding to the standbys while clients wait, so the segment should be almost full.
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
        // The loop also ends when the free room grows, which means that clients' writes have begun the next
        // segment.
        while let room = try session.query(piece, values, until: context.deadline).value.flatMap({ Int($0) }),
            room < least
        {
            least = room
        }
        _ = try session.query("rollback", until: context.deadline)
        return least < .max
    }
}
