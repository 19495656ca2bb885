internal import Platform
internal import Supervision

/// The files of timelines that began and ended within one segment (docs/internals/wal.md: Timelines).
///
/// A walsender reads the end of a timeline from the file of the next one (`WalSndSegmentOpen`). A server
/// lacks that file if its promotion has renamed it to `.partial`, or if it was cloned after both forks.
struct ForkSegments {
    let wal: WALDirectory

    /// A standby's timeline is the one that replay has reached, so the WAL before its fork is complete here.
    private static let question = """
        select case when pg_is_in_recovery() then greatest(c.timeline_id, m.min_recovery_end_timeline)
                    else ('x' || left(pg_walfile_name(pg_current_wal_flush_lsn()), 8))::bit(32)::int end,
               pg_size_bytes(current_setting('wal_segment_size'))
        from pg_control_checkpoint() c, pg_control_recovery() m
        """

    /// Writes those that are missing, as far as the WAL of their time is still kept.
    func supply(by session: Connection, until deadline: Deadline) throws {
        guard let row = try session.query(Self.question, until: deadline).first,
            let own = row[0].flatMap({ Timeline($0) }), let size = row[1].flatMap({ UInt64($0) }),
            let history = wal.history(own)
        else { return }
        for (parent, brief) in zip(history.branches, history.branches.dropFirst()) {
            let number = brief.left.bytes / size
            guard parent.left.bytes > number * size else { continue }
            let holder = history.timeline(of: number, segmentBytes: size, newest: own)
            let name = WALNames.segment(brief.left, timeline: brief.timeline, segmentBytes: size)
            let source = "\(wal.path)/\(WALNames.segment(brief.left, timeline: holder, segmentBytes: size))"
            guard Files.exists(source), !Files.exists("\(wal.path)/\(name)") else { continue }
            // What follows the fork is another timeline's, and must never be replayed as this one's.
            let shared = try Files.read(source, at: 0, count: Int(brief.left.bytes % size))
            let rest = [UInt8](repeating: 0, count: Int(size) - shared.count)
            // The archive needs only the newest timeline's file of a segment.
            try ArchiveMarks(wal).addDone(name)
            try Files.replaceDurably("\(wal.path)/\(name)", shared + rest)
        }
    }
}
