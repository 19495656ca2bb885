internal import Glibc
internal import Platform

/// Calculates how much disk space a copy of the data, such as a restore, may use. If the copy shares a disk
/// with the member's Postgres, it must not fill that disk so far that the cluster becomes read-only
/// (docs/operate/storage.md).
public struct DiskSpaceBudget: Sendable {
    private let path: String
    /// Whether the file system of `path` also holds the member's data directory, its WAL or one of its
    /// tablespaces.
    private let isShared: Bool
    private let limit: Int?
    private let reserve: UInt64

    /// Creates the calculation for a copy that is to be stored at `path`.
    ///
    /// - Parameters:
    ///   - limit: The cluster's `disk_read_only_at`, in percent; nil if there is no limit.
    ///   - reserve: The number of bytes that must stay free for the member's Postgres, if the copy shares a
    ///     disk with it.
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
        // Disk usage is rounded up to a whole percent, so the limit takes effect as soon as usage exceeds
        // `limit - 1` percent.
        let percent = UInt64(limit.map { $0 - 1 } ?? 100)
        if limit != nil, space.usedInodes * 100 > (space.usedInodes + space.freeInodes) * percent { return 0 }
        let usable = (space.used + space.free) / 100 * percent
        return usable - min(usable, space.used)
    }

    private var belowLimit: String {
        limit.map { " before the disk is \($0)% full (disk_read_only_at)" } ?? ""
    }

    /// Returns an error message if `bytes` more bytes do not fit on the disk, or nil if they fit. The message
    /// refers to the operation as `work`.
    public func lack(of bytes: UInt64, for work: String) throws -> String? {
        let (needed, left) = (bytes + reserve, try bytesLeft())
        guard left < needed else { return nil }
        return "\(work) needs \(needed.byteSize) in \(path), where only \(left.byteSize) are left"
            + belowLimit
    }

    /// The reason why a copy in progress must be cancelled now to leave disk space for the member's Postgres;
    /// nil while enough space is left.
    public var exhaustion: String? {
        // A failure to read the free space is ignored here, because a broken disk makes the copy itself fail.
        guard isShared, let left = try? bytesLeft(), left <= reserve else { return nil }
        return "the disk that holds \(path) had only \(left.byteSize) left" + belowLimit
    }
}
