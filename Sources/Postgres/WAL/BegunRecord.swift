internal import Platform
internal import Supervision

/// A partial record at the end of the WAL, whose rest never came because the primary died while sending it.
///
/// A standby that goes on to a new timeline asks for that rest there. The new primary has something else at
/// that LSN, or nothing yet, so the standby would ask for ever. The partial record is therefore cut off
/// first.
struct BegunRecord {
    private static let shortestRecord: UInt64 = 24
    /// The header holds the record's length and, after the transaction ID, the LSN of the previous record
    /// (access/xlogrecord.h).
    private static let headBytes = 16

    private let path: String
    private let offset: UInt64
    /// A lower bound for where the record would end.
    private(set) var end: LSN?

    /// - Parameter end: where the last whole record ends.
    /// - Returns: nil when nothing was begun there.
    init?(at end: Position, in wal: WALDirectory, segmentBytes: UInt64) {
        let pages = WALPages(segmentBytes: segmentBytes)
        let start = pages.start(ofRecordAfter: end.lsn)
        func file(_ lsn: LSN, on timeline: Timeline) -> String {
            "\(wal.path)/\(WALNames.segment(lsn, timeline: timeline, segmentBytes: segmentBytes))"
        }
        path = file(start, on: end.timeline)
        offset = start.bytes % segmentBytes
        guard let length = Self.number(path, at: offset, bytes: 4), length >= Self.shortestRecord else {
            return nil
        }
        // A recycled segment holds old records, whereas a current record names its predecessor. If a page
        // border cuts that field off, the two cannot be told apart, and a cut does no harm.
        guard start.bytes % WALPages.pageBytes + UInt64(Self.headBytes) <= WALPages.pageBytes else {
            self.end = pages.end(ofRecordAt: start, length: Self.shortestRecord)
            return
        }
        guard let previous = Self.number(path, at: offset + 8, bytes: 8).map({ LSN($0) }), previous < end.lsn
        else { return nil }
        // Where a timeline began, the record before lies in a file of an ancestor.
        let before = stride(from: Int(end.timeline), to: 0, by: -1).lazy.compactMap { timeline in
            let holder = file(previous, on: Timeline(timeline))
            return Self.number(holder, at: previous.bytes % segmentBytes, bytes: 4)
        }.first
        guard let before else { return nil }
        // What follows the record of a switch begins with the next segment.
        let isAfterSwitch =
            end.lsn.bytes % segmentBytes == 0
            && previous.bytes / segmentBytes + 1 == end.lsn.bytes / segmentBytes
        if !isAfterSwitch, pages.end(ofRecordAt: previous, length: before) != end.lsn { return nil }
        self.end = pages.end(ofRecordAt: start, length: length)
    }

    /// Makes the WAL end before this record. Postgres must be stopped.
    func cut() throws(SystemError) {
        try Files.overwrite(path, at: offset, with: [0, 0, 0, 0])
    }

    private static func number(_ path: String, at offset: UInt64, bytes: Int) -> UInt64? {
        guard let read = try? Files.read(path, at: offset, count: bytes), read.count == bytes else {
            return nil
        }
        return UInt64(littleEndianBytes: read)
    }
}
