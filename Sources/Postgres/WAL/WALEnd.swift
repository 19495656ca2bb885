internal import Glibc
internal import Platform
internal import Supervision

/// Finds the end of the WAL in the files, without replay (docs/internals/replay.md: The end of WAL in files).
///
/// The result may be too high, and is never lower than the end of a complete record that was flushed. So an
/// error is thrown, and never taken for the end. The layout is that of access/xlog_internal.h and
/// access/xlogrecord.h.
struct WALEnd {
    let wal: WALDirectory
    let timeline: Timeline
    let segmentBytes: UInt64

    private static let pageBytes = WALPages.pageBytes
    private static let recordHeaderBytes: UInt64 = 24

    /// - Returns: nil when there is WAL of a later timeline or none of this one, or pages of another size.
    func read() throws(SystemError) -> Position? {
        let segments = try Files.list(wal.path).compactMap {
            WALNames.segment($0, segmentBytes: segmentBytes)
        }
        guard segments.allSatisfy({ $0.timeline <= timeline }) else { return nil }
        // Recycled segments have later names, and their former addresses.
        for number in segments.filter({ $0.timeline == timeline }).map(\.number).sorted(by: >) {
            guard let first = try page(at: number * segmentBytes) else { continue }
            guard first.number(at: 36, bytes: 4) == Self.pageBytes else { return nil }  // xlp_xlog_blcksz
            return Position(timeline: timeline, lsn: lastRecordEnd(in: try lastPage(from: first)))
        }
        return nil
    }

    /// Where the last record ends that is complete in this segment; nil when the segment is not written.
    func read(inSegment number: UInt64) throws(SystemError) -> LSN? {
        guard let first = try page(at: number * segmentBytes) else { return nil }
        return lastRecordEnd(in: try lastPage(from: first))
    }

    private struct Page {
        let address: UInt64
        let content: [UInt8]

        func number(at offset: UInt64, bytes: Int) -> UInt64 {
            UInt64(littleEndianBytes: content[Int(offset)..<Int(offset) + bytes])
        }
    }

    /// Nil unless the page was written for this address.
    private func page(at address: UInt64) throws(SystemError) -> Page? {
        let path =
            wal.path + "/" + WALNames.segment(LSN(address), timeline: timeline, segmentBytes: segmentBytes)
        let size = Int(Self.pageBytes)
        let content = try Files.read(path, at: address % segmentBytes, count: size)
        guard content.count == size else { throw SystemError(call: "pread", code: ENODATA, detail: path) }
        let page = Page(address: address, content: content)
        return page.number(at: 8, bytes: 8) == address ? page : nil  // xlp_pageaddr
    }

    /// A written page before an unwritten one. A crash leaves gaps only after what was flushed.
    private func lastPage(from first: Page) throws(SystemError) -> Page {
        var (written, unwritten) = (first, first.address + segmentBytes)
        while unwritten - written.address > Self.pageBytes {
            let middle = written.address + (unwritten - written.address) / 2
            if let found = try page(at: middle) { written = found } else { unwritten = middle }
        }
        return written
    }

    /// The beginning of the page, if no record ends in it.
    private func lastRecordEnd(in page: Page) -> LSN {
        func aligned(_ length: UInt64) -> UInt64 { (length + 7) & ~7 }
        let body = WALPages(segmentBytes: segmentBytes).start(ofRecordAfter: LSN(page.address))
        // XLP_FIRST_IS_CONTRECORD in xlp_info, and xlp_rem_len.
        let rest = page.number(at: 2, bytes: 2) & 1 == 0 ? 0 : page.number(at: 16, bytes: 4)
        var offset = body.bytes - page.address + aligned(rest)
        guard offset <= Self.pageBytes else { return LSN(page.address) }
        var previous: UInt64?
        while offset + Self.recordHeaderBytes <= Self.pageBytes {
            // A walreceiver leaves old records in the rest of a recycled page, which xl_prev tells apart.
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
