internal import Glibc
internal import Platform
internal import Postgres
internal import Supervision

/// Controls where a restore puts the tablespaces that were created after the backup.
///
/// Replaying CREATE TABLESPACE creates a link to the path that the primary used. On a member's machine that
/// path is the live tablespace, and replay would write into it. To prevent this, `pg_tblspc` is made
/// read-only, so that Postgres fails at such a record.
///
/// The path in the record is then replaced with an empty string, in a private copy of the WAL segment. With
/// an empty path, Postgres uses whichever entry `pg_tblspc` has for the tablespace's OID. Replay then resumes
/// from its last restartpoint.
struct RestoreTablespaces {
    /// The directory for the modified copies of WAL segments, relative to the data directory.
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

    /// Empties the path in the CREATE TABLESPACE record at `start`, and creates the tablespace's entry in
    /// `pg_tblspc`.
    ///
    /// The record's layout is defined in access/xlogrecord.h. Its 24-byte header begins with the record's
    /// length and ends with its checksum. The last bytes of the record are the tablespace's OID and path.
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
        // If the tablespace was created while the backup was running, the backup already contains its link.
        let directory = "\(links)/\(UInt32(littleEndianBytes: record[data..<data + 4]))"
        if !Files.exists(directory) { try make(directory, for: location) }
        try lock()
    }

    /// Creates a tablespace's entry in `pg_tblspc`. A standalone copy or a restore test gets a plain
    /// directory inside the data directory. A new cluster gets a link to the original path, because the
    /// tablespace must have the same path on all members.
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

    /// Removes the entries of dropped tablespaces from `pg_tblspc`. Replaying DROP TABLESPACE could not
    /// remove them, because the directory was read-only.
    func removeDropped() throws {
        for oid in try Files.list(links) where try versionDirectories(in: "\(links)/\(oid)").isEmpty {
            try Files.removeTree("\(links)/\(oid)")
        }
    }

    private func versionDirectories(in location: String) throws -> [String] {
        let prefix = "PG_\(restore.instance.version.major)_"
        return try Files.list(location).filter { $0.hasPrefix(prefix) }
    }

    /// Returns the offset of the main data in a WAL record that has no block references, or nil if the record
    /// cannot be parsed.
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

    /// Returns the file ranges that hold the first `count` bytes of the WAL record at `start`. There can be
    /// several ranges, because page headers and segment boundaries interrupt a record.
    private func pieces(_ count: Int, at start: LSN) throws -> [(path: String, offset: UInt64, count: Int)] {
        var (position, left) = (start, count)
        var pieces: [(path: String, offset: UInt64, count: Int)] = []
        while left > 0 {
            position = WALPageLayout(segmentBytes: segmentBytes).start(ofRecordAfter: position)
            let size = min(left, Int(WALPageLayout.pageBytes - position.bytes % WALPageLayout.pageBytes))
            pieces.append((try privateCopy(ofSegmentAt: position), position.bytes % segmentBytes, size))
            (position, left) = (LSN(position.bytes + UInt64(size)), left - size)
        }
        return pieces
    }

    /// Returns the path of a modifiable copy of the WAL segment that contains `position`. The copy is made
    /// from `pg_wal`, where Postgres has left the segments that it read last.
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
