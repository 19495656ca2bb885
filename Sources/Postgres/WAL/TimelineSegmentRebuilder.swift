internal import Platform
internal import Supervision

/// Recreates the missing segment file of a timeline that began and ended within one WAL segment
/// (docs/internals/wal.md: Timelines).
///
/// A walsender reads the end of a timeline from the segment file of the next timeline (`WalSndSegmentOpen`).
/// A server lacks that file if its promotion renamed the file to `.partial`, or if the server was cloned
/// after both timeline switches. Without the file, a standby on the older timeline cannot catch up.
struct TimelineSegmentRebuilder {
    let wal: WALDirectory

    /// The query for the server's timeline and segment size. For a standby it returns the timeline that
    /// replay has reached, so all WAL from before the start of that timeline has been received.
    private static let question = """
        select case when pg_is_in_recovery() then greatest(c.timeline_id, m.min_recovery_end_timeline)
                    else ('x' || left(pg_walfile_name(pg_current_wal_flush_lsn()), 8))::bit(32)::int end,
               pg_size_bytes(current_setting('wal_segment_size'))
        from pg_control_checkpoint() c, pg_control_recovery() m
        """

    /// Writes each missing segment file, from the file that a later timeline has for the same segment. A file
    /// is skipped if that later file has already been removed.
    func supply(by session: Connection, until deadline: Deadline) throws {
        guard let row = try session.query(Self.question, until: deadline).first,
            let own = row[0].flatMap({ Timeline($0) }), let size = row[1].flatMap({ UInt64($0) }),
            let history = try wal.history(own)
        else { return }
        for (parent, brief) in zip(history.branches, history.branches.dropFirst()) {
            let number = brief.left.bytes / size
            guard parent.left.bytes > number * size else { continue }
            let holder = history.timeline(of: number, segmentBytes: size, newest: own)
            let name = WALNames.segment(brief.left, timeline: brief.timeline, segmentBytes: size)
            let source = "\(wal.path)/\(WALNames.segment(brief.left, timeline: holder, segmentBytes: size))"
            guard try Files.isPresent(source), try !Files.isPresent("\(wal.path)/\(name)") else { continue }
            // Only the WAL up to the end of the short timeline is copied. The rest of the segment belongs to
            // a later timeline, and must never be replayed as part of the short one.
            let shared = try Files.read(source, at: 0, count: Int(brief.left.bytes % size))
            guard shared.count == brief.left.bytes % size else {
                throw PostgresError.refused("rebuilding \(name)", "\(source) is too short")
            }
            let rest = [UInt8](repeating: 0, count: Int(size) - shared.count)
            // The new file is marked as archived, because the archive needs only the newest timeline's file
            // of each segment.
            try ArchiveStatusFiles(wal).addDone(name)
            try Files.replaceDurably("\(wal.path)/\(name)", shared + rest)
        }
    }
}
