internal import Glibc
internal import Platform
internal import Supervision

/// Finds the end of the WAL by reading the segment files, without waiting for replay
/// (docs/internals/replay.md: The end of WAL in files).
///
/// The result is an upper bound: it may be too high, but is never below the end of a complete record that was
/// flushed. To keep that guarantee, a read error is thrown, and is never treated as the end of the WAL. The
/// page and record layouts are defined in Postgres's access/xlog_internal.h and access/xlogrecord.h.
struct WALEndFinder {
    let wal: WALDirectory
    let timeline: Timeline
    let segmentBytes: UInt64

    private static let pageBytes = WALPageLayout.pageBytes
    private static let recordHeaderBytes: UInt64 = 24

    /// Returns the position where the WAL of `timeline` ends. The result is nil if the directory has segments
    /// of a later timeline, has no WAL of this timeline, or uses an unexpected WAL page size.
    func read() throws(SystemError) -> WALPosition? {
        let segments = try Files.list(wal.path).compactMap {
            WALNames.segment($0, segmentBytes: segmentBytes)
        }
        guard segments.allSatisfy({ $0.timeline <= timeline }) else { return nil }
        // The search starts at the highest segment. It skips recycled segments, which have the names of
        // future segments but still have their old page addresses.
        for number in segments.filter({ $0.timeline == timeline }).map(\.number).sorted(by: >) {
            guard let first = try page(at: number * segmentBytes) else { continue }
            guard first.number(at: 36, bytes: 4) == Self.pageBytes else { return nil }  // xlp_xlog_blcksz
            return WALPosition(timeline: timeline, lsn: lastRecordEnd(in: try lastPage(from: first)))
        }
        return nil
    }

    /// Returns the LSN at which the last complete record in segment `number` ends, or nil if no WAL has been
    /// written to that segment.
    func read(inSegment number: UInt64) throws(SystemError) -> LSN? {
        guard let first = try page(at: number * segmentBytes) else { return nil }
        return lastRecordEnd(in: try lastPage(from: first))
    }

    /// One WAL page, with the LSN of its first byte as `address`.
    private struct Page {
        let address: UInt64
        let content: [UInt8]

        func number(at offset: UInt64, bytes: Int) -> UInt64 {
            UInt64(littleEndianBytes: content[Int(offset)..<Int(offset) + bytes])
        }
    }

    /// Reads the WAL page at the LSN `address`. Returns nil if the page header has a different address, which
    /// means that the page is unwritten or left over from a recycled segment.
    private func page(at address: UInt64) throws(SystemError) -> Page? {
        let path =
            wal.path + "/" + WALNames.segment(LSN(address), timeline: timeline, segmentBytes: segmentBytes)
        let size = Int(Self.pageBytes)
        let content = try Files.read(path, at: address % segmentBytes, count: size)
        guard content.count == size else { throw SystemError(call: "pread", code: ENODATA, detail: path) }
        let page = Page(address: address, content: content)
        return page.number(at: 8, bytes: 8) == address ? page : nil  // xlp_pageaddr
    }

    /// Finds, by binary search, a written page of the segment that is followed by an unwritten page or by the
    /// segment's end. A crash can leave gaps only after the flushed WAL, so the result is never before the
    /// last flushed page.
    private func lastPage(from first: Page) throws(SystemError) -> Page {
        var (written, unwritten) = (first, first.address + segmentBytes)
        while unwritten - written.address > Self.pageBytes {
            let middle = written.address + (unwritten - written.address) / 2
            if let found = try page(at: middle) { written = found } else { unwritten = middle }
        }
        return written
    }

    /// Returns the LSN at which the last complete record on `page` ends, or the start of the page if no
    /// record ends on the page.
    private func lastRecordEnd(in page: Page) -> LSN {
        func aligned(_ length: UInt64) -> UInt64 { (length + 7) & ~7 }
        let body = WALPageLayout(segmentBytes: segmentBytes).start(ofRecordAfter: LSN(page.address))
        // If the flag XLP_FIRST_IS_CONTRECORD is set in `xlp_info`, the page begins with the remaining
        // `xlp_rem_len` bytes of a record from the previous page.
        let rest = page.number(at: 2, bytes: 2) & 1 == 0 ? 0 : page.number(at: 16, bytes: 4)
        var offset = body.bytes - page.address + aligned(rest)
        guard offset <= Self.pageBytes else { return LSN(page.address) }
        var previous: UInt64?
        while offset + Self.recordHeaderBytes <= Self.pageBytes {
            // A walreceiver leaves old records in the rest of a recycled page. An old record is recognized
            // because its `xl_prev` does not point to the previous record.
            let (length, link) = (page.number(at: offset, bytes: 4), page.number(at: offset + 8, bytes: 8))
            guard length >= Self.recordHeaderBytes, offset + length <= Self.pageBytes,
                previous.map({ $0 == link }) ?? (link < page.address)
            else { break }
            previous = page.address + offset
            offset += aligned(length)
        }
        return LSN(page.address + (previous == nil && rest == 0 ? 0 : offset))
    }
}
