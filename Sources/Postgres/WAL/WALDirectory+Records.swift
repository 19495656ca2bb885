internal import Platform
internal import Supervision

/// Questions about the records in `pg_wal` that Postgres does not answer (docs/internals/wal.md).
extension WALDirectory {
    /// Returns a reader of the WAL that leads to `timeline`. Like Postgres, it reads each segment from the
    /// newest timeline that has begun by then and has a file for it.
    func reader(on timeline: Timeline, segmentBytes: UInt64, cancellation: Cancellation? = nil) throws
        -> WALRecordReader
    {
        let forks = try history(timeline)?.forks(leadingTo: timeline) ?? []
        let begins = forks.reversed().map { ($0.child, $0.lsn) } + [(forks.first?.parent ?? timeline, .zero)]
        return WALRecordReader(segmentBytes: segmentBytes) { number in
            try cancellation?.check("reading the WAL")
            return try begins.filter { $1.bytes / segmentBytes <= number }
                .map { file(number, on: $0.0, segmentBytes) }.first(where: Files.isPresent)
        }
    }

    /// Returns the end of the last intact record that was written after `end`, on that timeline or a later
    /// one. Returns nil if there is no such record.
    func endOfRecords(beyond end: WALPosition, segmentBytes: UInt64) throws -> WALPosition? {
        let later = try segments(segmentBytes).filter {
            $0.timeline >= end.timeline && $0.number >= end.lsn.bytes / segmentBytes
        }
        for (timeline, number) in later.sorted(by: >) {
            // Most of these files are recycled ones, which still have a former segment's address.
            let address = try Self.number(in: file(number, on: timeline, segmentBytes), at: 8, bytes: 8)
            // A file that was cut short may have had records up to its end.
            if address == number * segmentBytes || address == nil && number == end.lsn.bytes / segmentBytes,
                try Files.ifPresent({ () throws(SystemError) in
                    try Files.read(file(number, on: timeline, segmentBytes), at: segmentBytes - 1, count: 1)
                }) == []
            {
                return WALPosition(timeline: timeline, lsn: LSN((number + 1) * segmentBytes))
            }
            guard address == number * segmentBytes else { continue }
            var reader = WALRecordReader(segmentBytes: segmentBytes) { number in
                try [file(number, on: timeline, segmentBytes)].first(where: Files.isPresent)
            }
            if let found = try reader.endOfLastRecord(inSegment: number, beyond: end.lsn.bytes) {
                return WALPosition(timeline: timeline, lsn: LSN(found))
            }
        }
        return nil
    }

    /// Reads all WAL that a start on this stopped data directory would replay. Returns the WAL that replay
    /// would not reach, or nil if it would reach the end.
    ///
    /// - Parameter known: an LSN up to which the WAL was seen to be written.
    func unreplayable(after control: ControlData, knownToReach known: LSN? = nil, cancellation: Cancellation)
        throws -> UnreplayableWAL?
    {
        let (size, newest) = (control.segmentBytes, try forks(after: control).last?.child ?? control.timeline)
        var reader = try reader(on: newest, segmentBytes: size, cancellation: cancellation)
        let end = LSN(try reader.endOfRecords(from: control.redo.bytes))
        let timeline = try timeline(atEnd: end, segmentBytes: size, knownToBe: control.checkpointTimeline)
        let start = WALPosition(timeline: timeline, lsn: end)
        var last = try endOfRecords(beyond: start, segmentBytes: size)
        if last == nil, let known,
            try PartialWALRecord(at: start, in: self, segmentBytes: size)?.end ?? end < known
        {
            last = WALPosition(timeline: timeline, lsn: known)
        }
        return last.map { UnreplayableWAL(start: start, end: $0, wasReceived: false) }
    }

    /// Returns the LSN of the oldest record if it has no predecessor, and otherwise nil.
    func origin(segmentBytes: UInt64) throws(SystemError) -> LSN? {
        guard let oldest = try segments(segmentBytes).min(by: { $0.number < $1.number }) else { return nil }
        // A restartpoint may remove the file meanwhile.
        let head = try Files.ifPresent { () throws(SystemError) in
            try Files.read(file(oldest.number, on: oldest.timeline, segmentBytes), at: 0, count: 56)
        }
        guard let head, head.count == 56 else { return nil }
        func number(_ field: Range<Int>) -> UInt64 { UInt64(littleEndianBytes: head[field]) }
        // These are `xlp_pageaddr`, `xlp_rem_len`, and the first record's `xl_tot_len` and `xl_prev`.
        let address = oldest.number * segmentBytes
        let isOrigin = number(8..<16) == address && number(16..<20) == 0 && number(40..<44) > 0
        return isOrigin && number(48..<56) == 0 ? LSN(address + 40) : nil
    }

    /// Reads a number from a segment file. Returns nil if the file does not exist, or ends before the number.
    static func number(in file: String, at offset: UInt64, bytes: Int) throws(SystemError) -> UInt64? {
        let read = try Files.ifPresent { () throws(SystemError) in
            try Files.read(file, at: offset, count: bytes)
        }
        return read.flatMap { $0.count == bytes ? UInt64(littleEndianBytes: $0) : nil }
    }

    private func segments(_ segmentBytes: UInt64) throws(SystemError) -> [(
        timeline: Timeline, number: UInt64
    )] {
        try Files.listIfPresent(path).compactMap { WALNames.segment($0, segmentBytes: segmentBytes) }
    }

    private func file(_ number: UInt64, on timeline: Timeline, _ segmentBytes: UInt64) -> String {
        path + "/"
            + WALNames.segment(LSN(number * segmentBytes), timeline: timeline, segmentBytes: segmentBytes)
    }
}
