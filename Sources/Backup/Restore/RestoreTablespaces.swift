internal import Glibc
internal import Platform
internal import Postgres
internal import Supervision

/// Decides where the tablespaces go that were created after the backup.
///
/// Replaying CREATE TABLESPACE links to the path that the primary used. On a member that is the live
/// tablespace, and replay would write into it. So `pg_tblspc` is read-only, and Postgres fails at such a
/// record. The record's path is then emptied in a private copy of its segment, which to Postgres means
/// whatever `pg_tblspc` has for that OID, and replay begins again at its last restartpoint.
struct RestoreTablespaces {
    /// Relative to the data directory.
    static let changedSegments = "matriarch.restoring/wal"

    let restore: Restore
    let segmentBytes: UInt64
    private var links: String { restore.instance.data("pg_tblspc") }
    private var changed: String { restore.instance.data(Self.changedSegments) }

    func lock() throws(SystemError) { try system("chmod", links) { chmod(links, 0o500) } }

    static func unlock(in directory: String) throws(SystemError) {
        let links = directory + "/pg_tblspc"
        if Files.kind(of: links) == S_IFDIR { try system("chmod", links) { chmod(links, 0o700) } }
    }

    /// The layout is that of access/xlogrecord.h: a header of 24 bytes that begins with the record's length
    /// and ends with its checksum; and, as the record's last bytes, the OID and the path.
    func redirect(createdAt start: LSN) throws {
        try Files.makeDirectory(changed)
        let length = UInt32(littleEndianBytes: try read(4, at: start))
        let unknown = BackupError("the WAL record at \(start), which creates a tablespace, can't be read")
        guard (31...2048).contains(length) else { throw unknown }
        var record = try read(Int(length), at: start)
        guard Self.checksum(record) == UInt32(littleEndianBytes: record[20..<24]),
            let data = Self.mainData(of: record)
        else { throw unknown }
        let location = String(decoding: record[(data + 4)...].prefix { $0 != 0 }, as: UTF8.self)
        record[data + 4] = 0
        let checksum = Self.checksum(record)
        for index in 0..<4 { record[20 + index] = UInt8(truncatingIfNeeded: checksum >> (8 * index)) }
        var rest = record[...]
        for piece in try pieces(record.count, at: start) {
            try Files.overwrite(piece.path, at: piece.offset, with: Array(rest.prefix(piece.count)))
            rest = rest.dropFirst(piece.count)
        }
        try Self.unlock(in: restore.instance.dataDirectory)
        // The backup has a link already if the tablespace was created while it ran.
        let directory = "\(links)/\(UInt32(littleEndianBytes: record[data..<data + 4]))"
        if !Files.exists(directory) { try make(directory, for: location) }
        try lock()
    }

    /// A copy keeps the tablespace inside. A new cluster needs it at its old path, on all members alike.
    private func make(_ entry: String, for location: String) throws {
        guard restore.purpose == .cluster, !location.isEmpty else { return try Files.makeDirectory(entry) }
        try Files.makeDirectories(location, mode: 0o700)
        for name in try versionDirectories(in: location) where try !Files.list("\(location)/\(name)").isEmpty
        {
            throw BackupError(
                "the new cluster needs \(location) for a tablespace, but that directory holds data already")
        }
        try Files.replaceLink(entry, to: location)
    }

    /// Replaying DROP TABLESPACE could not remove the entry in `pg_tblspc`.
    func removeDropped() throws {
        for oid in try Files.list(links) where try versionDirectories(in: "\(links)/\(oid)").isEmpty {
            try Files.removeTree("\(links)/\(oid)")
        }
    }

    private func versionDirectories(in location: String) throws -> [String] {
        let prefix = "PG_\(restore.instance.version.major)_"
        return try Files.list(location).filter { $0.hasPrefix(prefix) }
    }

    /// Where the main data begins in a record that refers to no block.
    private static func mainData(of record: [UInt8]) -> Int? {
        let sizes: [UInt8: Int] = [252: 4, 253: 2, 254: 4, 255: 1]
        var index = 24
        while index + 5 < record.count, let size = sizes[record[index]] {
            if record[index] >= 254 { return index + size + 5 < record.count ? index + 1 + size : nil }
            index += 1 + size
        }
        return nil
    }

    private static func checksum(_ record: [UInt8]) -> UInt32 {
        CRC32C.checksum(record[24...] + record[..<20])
    }

    private func read(_ count: Int, at start: LSN) throws -> [UInt8] {
        let bytes = try pieces(count, at: start).flatMap {
            try Files.read($0.path, at: $0.offset, count: $0.count)
        }
        guard bytes.count == count else {
            throw BackupError("the WAL segment that contains LSN \(start) is truncated")
        }
        return bytes
    }

    /// Where the first bytes of a record lie, between the headers of pages.
    private func pieces(_ count: Int, at start: LSN) throws -> [(path: String, offset: UInt64, count: Int)] {
        var (position, left) = (start, count)
        var pieces: [(path: String, offset: UInt64, count: Int)] = []
        while left > 0 {
            position = WALPages(segmentBytes: segmentBytes).start(ofRecordAfter: position)
            let size = min(left, Int(WALPages.pageBytes - position.bytes % WALPages.pageBytes))
            pieces.append((try privateCopy(ofSegmentAt: position), position.bytes % segmentBytes, size))
            (position, left) = (LSN(position.bytes + UInt64(size)), left - size)
        }
        return pieces
    }

    /// Postgres has left the segments that it read last in `pg_wal`.
    private func privateCopy(ofSegmentAt position: LSN) throws -> String {
        let wal = restore.instance.data("pg_wal")
        let number = WALNames.segment(position, timeline: 0, segmentBytes: segmentBytes).suffix(16)
        guard let name = try Files.list(wal).last(where: { $0.count == 24 && $0.hasSuffix(number) }) else {
            throw BackupError(
                "the WAL segment with the CREATE TABLESPACE record at \(position) is missing from \(wal)")
        }
        let copy = "\(changed)/\(name)"
        if !Files.exists(copy) { try Files.copyDurably("\(wal)/\(name)", to: copy) }
        return copy
    }
}
