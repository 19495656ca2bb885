internal import Glibc
internal import Platform

/// What a copy may take of a disk without making the cluster read-only (docs/operate/storage.md).
public struct DiskRoom: Sendable {
    private let path: String
    /// Whether the member's data, WAL or a tablespace is on that disk.
    private let isShared: Bool
    private let limit: Int?
    private let reserve: UInt64

    /// - Parameters:
    ///   - limit: the cluster's `disk_read_only_at`.
    ///   - reserve: what the copy leaves to the member's Postgres, if they share the disk.
    public init(at path: String, beside member: PostgresInstance, limit: Int?, keeping reserve: UInt64 = 0) {
        isShared = member.dataPaths.compactMap(Self.device).contains { $0 == Self.device(of: path) }
        (self.path, self.limit, self.reserve) = (path, isShared ? limit : nil, isShared ? reserve : 0)
    }

    private static func device(of path: String) -> dev_t? {
        var status = stat()
        return stat(path, &status) == 0 ? status.st_dev : nil
    }

    private func bytesLeft() throws(SystemError) -> UInt64 {
        let space = try Files.space(at: path)
        // Percentages are rounded up, so the limit is reached a point early.
        let percent = UInt64(limit.map { $0 - 1 } ?? 100)
        if limit != nil, space.usedInodes * 100 > (space.usedInodes + space.freeInodes) * percent { return 0 }
        let usable = (space.used + space.free) / 100 * percent
        return usable - min(usable, space.used)
    }

    private var belowLimit: String {
        limit.map { " before the disk is \($0)% full (disk_read_only_at)" } ?? ""
    }

    /// Why so many bytes do not fit; nil when they do.
    public func lack(of bytes: UInt64, for work: String) throws -> String? {
        let (needed, left) = (bytes + reserve, try bytesLeft())
        guard left < needed else { return nil }
        return "\(work) needs \(needed.byteSize) in \(path), where only \(left.byteSize) are left"
            + belowLimit
    }

    /// Why a copy that is being made must be called off now; nil while there is room.
    public var exhaustion: String? {
        // A disk that does not answer shows in the copy's own errors.
        guard isShared, let left = try? bytesLeft(), left <= reserve else { return nil }
        return "the disk that holds \(path) had only \(left.byteSize) left" + belowLimit
    }
}
