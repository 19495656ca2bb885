/// Reads Postgres's WAL records from segment files, and verifies their checksums. Positions are LSNs in
/// bytes.
///
/// The layouts are those of access/xlog_internal.h and access/xlogrecord.h. pg_waldump can't take this type's
/// place, because it reads only one timeline and does not look past a damaged record.
public struct WALRecordReader {
    /// A record that is complete, and whose checksum matches.
    public struct Record: Hashable, Sendable {
        public let start: UInt64
        /// Where the next record may begin.
        public let end: UInt64
        /// The start of the preceding record, or zero if there is none.
        public let previous: UInt64
    }

    private struct Page {
        /// The index of the page's first byte in `chunk`.
        let offset: Int
        let flags: UInt16
        /// How many bytes of an earlier page's record are still to come.
        let rest: UInt64
    }

    private static let pageBytes: UInt64 = 8192
    private static let chunkBytes: UInt64 = 256 << 10
    private static let headerBytes = 24
    /// `XLP_FIRST_IS_CONTRECORD` and `XLP_FIRST_IS_OVERWRITE_CONTRECORD`.
    private static let (continues, overwrites): (UInt16, UInt16) = (1, 8)

    private let segmentBytes: UInt64
    private let file: (UInt64) throws -> String?
    private var chunk: [UInt8] = []
    private var chunkAddress: UInt64?
    private var header = [UInt8](repeating: 0, count: headerBytes)

    /// - Parameter file: returns the path of the segment with the given number, or nil if there is no such
    ///   file.
    public init(segmentBytes: UInt64, file: @escaping (UInt64) throws -> String?) {
        (self.segmentBytes, self.file) = (segmentBytes, file)
    }

    /// Returns the record that follows the one that ends at `end`, or nil if no intact record does.
    public mutating func record(after end: UInt64) throws -> Record? {
        guard let found = try record(at: start(after: end)), found.previous < end else { return nil }
        // A recycled segment holds intact records too, but their predecessors lie more than a segment back.
        if end - found.previous <= segmentBytes { return found }
        return try record(at: found.previous)?.end == end ? found : nil
    }

    /// Returns where the unbroken sequence of records ends that begins at `start`.
    public mutating func endOfRecords(from start: UInt64) throws -> UInt64 {
        guard var last = try record(at: self.start(after: start)) else { return start }
        while let next = try record(at: self.start(after: last.end)), next.previous == last.start {
            last = next
        }
        return last.end
    }

    /// Returns whether the WAL from `end` to `limit` is the beginning of one record, whose rest has not
    /// arrived. A walsender splits a record only at the end of a page.
    public mutating func isBeginningOfRecord(from end: UInt64, to limit: UInt64) throws -> Bool {
        let first = start(after: end)
        guard limit % Self.pageBytes == 0, first < limit, let length = try length(at: first) else {
            return false
        }
        var (left, address) = (length, first)
        while address + room(at: address) < limit, left > room(at: address) {
            left -= room(at: address)
            address = start(after: address + room(at: address))
        }
        guard left > room(at: address) else { return false }
        return try address == first || page(holding: address)?.rest == left
    }

    /// Returns the end of the record after `end`, if it names its predecessor and all its pages were written.
    /// Its checksum is not verified.
    public mutating func endOfWrittenRecord(after end: UInt64) throws -> UInt64? {
        var address = start(after: end)
        guard room(at: address) >= 16, var left = try length(at: address),
            let first = try page(holding: address)
        else { return nil }
        let previous: UInt64 = Self.number(in: chunk, at: first.offset + Int(address % Self.pageBytes) + 8)
        guard previous < end, previous % 8 == 0, try record(at: previous)?.end == end else { return nil }
        while left > room(at: address) {
            left -= room(at: address)
            address = start(after: address + room(at: address))
            guard try page(holding: address)?.rest == left else { return nil }
        }
        return (address + left + 7) / 8 * 8
    }

    /// Returns the end of the last intact record that begins in segment `number` and was written after the
    /// record at `end`, whatever lies between them. Returns nil if there is no such record.
    public mutating func endOfLastRecord(inSegment number: UInt64, beyond end: UInt64) throws -> UInt64? {
        let pages = stride(
            from: number * segmentBytes, to: (number + 1) * segmentBytes, by: Int(Self.pageBytes))
        for address in pages.reversed() where address + Self.pageBytes > end {
            guard let page = try page(holding: address), page.rest < Self.pageBytes else { continue }
            let starts = stride(from: max(start(after: address), end), to: address + Self.pageBytes, by: 8)
            for start in starts.reversed() where try mayBeginRecord(at: start, after: end) {
                if let found = try record(at: start), (end..<start).contains(found.previous) {
                    return found.end
                }
            }
        }
        return nil
    }

    /// Returns the intact record that begins at `start`, or nil if there is none. If a primary has
    /// overwritten the missing rest of that record after a crash, the result is the record that it wrote
    /// instead.
    public mutating func record(at start: UInt64) throws -> Record? {
        guard let length = try length(at: start) else { return nil }
        var (read, address, checksum) = (0, start, UInt32(0))
        while true {
            guard let page = try page(holding: address) else { return nil }
            if read > 0, page.flags & Self.overwrites != 0 { return try record(at: address) }
            if read > 0, page.rest != length - UInt64(read) { return nil }
            let first = page.offset + Int(address % Self.pageBytes)
            let count = Int(min(length - UInt64(read), room(at: address)))
            let inHeader = min(count, max(0, Self.headerBytes - read))
            for index in 0..<inHeader { header[read + index] = chunk[first + index] }
            chunk[first + inHeader..<first + count].withUnsafeBytes {
                checksum = CRC32C.extending(checksum, with: $0)
            }
            (read, address) = (read + count, address + UInt64(count))
            if read == length { break }
            address = self.start(after: address)
        }
        header[..<20].withUnsafeBytes { checksum = CRC32C.extending(checksum, with: $0) }
        guard checksum == Self.number(in: header, at: 20) else { return nil }
        // The rest of a segment is skipped after XLOG_SWITCH.
        let step = header[17] == 0 && header[16] & 0xF0 == 0x40 ? segmentBytes : 8
        return Record(
            start: start, end: (address + step - 1) / step * step, previous: Self.number(in: header, at: 8))
    }

    /// A quick test by the link to the preceding record, which spares most checksums.
    private mutating func mayBeginRecord(at start: UInt64, after end: UInt64) throws -> Bool {
        guard room(at: start) >= 16 else { return true }
        guard let page = try page(holding: start) else { return false }
        return (end..<start).contains(
            Self.number(in: chunk, at: page.offset + Int(start % Self.pageBytes) + 8))
    }

    private mutating func length(at start: UInt64) throws -> UInt64? {
        guard let page = try page(holding: start) else { return nil }
        let length: UInt32 = Self.number(in: chunk, at: page.offset + Int(start % Self.pageBytes))
        return length >= Self.headerBytes ? UInt64(length) : nil
    }

    /// Returns nil if the page was never written, or is left over from before its segment was recycled.
    private mutating func page(holding position: UInt64) throws -> Page? {
        let (address, wanted) = (position - position % Self.pageBytes, position - position % Self.chunkBytes)
        if chunkAddress != wanted {
            let (path, offset) = (try file(wanted / segmentBytes), wanted % segmentBytes)
            chunk = try path.map { try Files.read($0, at: offset, count: Int(Self.chunkBytes)) } ?? []
            chunkAddress = wanted
        }
        let offset = Int(address - wanted)
        guard chunk.count >= offset + Int(Self.pageBytes), Self.number(in: chunk, at: offset + 8) == address
        else { return nil }
        let flags: UInt16 = Self.number(in: chunk, at: offset + 2)
        let rest: UInt32 = flags & Self.continues == 0 ? 0 : Self.number(in: chunk, at: offset + 16)
        return Page(offset: offset, flags: flags, rest: UInt64(rest))
    }

    private func start(after end: UInt64) -> UInt64 {
        end % Self.pageBytes != 0 ? end : end + (end % segmentBytes == 0 ? 40 : 24)
    }

    private func room(at address: UInt64) -> UInt64 { Self.pageBytes - address % Self.pageBytes }

    private static func number<Number: FixedWidthInteger & BitwiseCopyable>(in bytes: [UInt8], at offset: Int)
        -> Number
    {
        bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: offset, as: Number.self) }
    }
}
