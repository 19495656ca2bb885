internal import Platform
internal import Supervision

/// A partial record at the end of a standby's WAL. The rest of the record never arrived, because the primary
/// failed while sending it.
///
/// A standby that switches to a new timeline requests the rest of the record on that timeline. The new
/// primary has a different record at that LSN, or no WAL yet, so the standby would retry forever. The partial
/// record must therefore be removed first.
struct PartialWALRecord {
    private static let shortestRecord: UInt64 = 24
    /// The number of bytes of a record header that are inspected. They hold the record's length, the
    /// transaction ID, and the LSN of the previous record (access/xlogrecord.h).
    private static let headBytes = 16

    private let path: String
    private let offset: UInt64
    /// A lower bound for the LSN at which the record would end if it were complete.
    private(set) var end: LSN?

    /// Looks for the beginning of a record after `end` in the WAL files, and returns nil if no record begins
    /// at that position.
    ///
    /// - Parameter end: the position where the last complete record ends.
    init?(at end: WALPosition, in wal: WALDirectory, segmentBytes: UInt64) throws(SystemError) {
        let pages = WALPageLayout(segmentBytes: segmentBytes)
        let start = pages.start(ofRecordAfter: end.lsn)
        func file(_ lsn: LSN, on timeline: Timeline) -> String {
            "\(wal.path)/\(WALNames.segment(lsn, timeline: timeline, segmentBytes: segmentBytes))"
        }
        path = file(start, on: end.timeline)
        offset = start.bytes % segmentBytes
        guard let length = try WALDirectory.number(in: path, at: offset, bytes: 4),
            length >= Self.shortestRecord
        else {
            return nil
        }
        // A recycled segment still holds old records. A current record is recognized by its pointer to the
        // previous record (`xl_prev`). If that field is not on the same page, the record is assumed to be
        // current, because removing an old record does no harm.
        guard start.bytes % WALPageLayout.pageBytes + UInt64(Self.headBytes) <= WALPageLayout.pageBytes else {
            self.end = pages.end(ofRecordAt: start, length: Self.shortestRecord)
            return
        }
        guard let previous = try WALDirectory.number(in: path, at: offset + 8, bytes: 8).map({ LSN($0) }),
            previous < end.lsn
        else { return nil }
        // At the start of a timeline, the previous record may be in the segment file of an ancestor timeline.
        var before: UInt64?
        for timeline in (1...end.timeline).reversed() where before == nil {
            before = try WALDirectory.number(
                in: file(previous, on: timeline), at: previous.bytes % segmentBytes, bytes: 4)
        }
        guard let before else { return nil }
        // If the previous record is a WAL switch, this record begins in the next segment, and not directly
        // after the previous record.
        let isAfterSwitch =
            end.lsn.bytes % segmentBytes == 0
            && previous.bytes / segmentBytes + 1 == end.lsn.bytes / segmentBytes
        if !isAfterSwitch, pages.end(ofRecordAt: previous, length: before) != end.lsn { return nil }
        self.end = pages.end(ofRecordAt: start, length: length)
    }

    /// Sets the record's length to zero, so that the WAL ends before this record. Postgres must be stopped.
    func cut() throws(SystemError) {
        try Files.overwrite(path, at: offset, with: [0, 0, 0, 0])
    }
}
