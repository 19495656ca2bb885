internal import Platform
internal import Supervision

/// How much WAL the replication slots may retain, unless the operator has set `max_slot_wal_keep_size`
/// (docs/operate/streaming.md: Replication slots and WAL retention).
///
/// A user's slot can't be replaced without a loss, so it may use the disk until that is short. A member can
/// be cloned, so its slot is given up earlier.
struct SlotLimits: Equatable {
    /// The limit for every slot, in bytes; nil while the disk has room.
    let all: UInt64?
    /// The limit for the slot of a member that does not stream, in bytes.
    let members: UInt64

    private static let gigabyte: UInt64 = 1 << 30
    /// The value that stands in for `disk_read_only_at` while that setting is off.
    private static let mostUsage = 95

    /// - Parameters:
    ///   - wal: The size of the existing WAL. `used` and `free` describe its disk. All three are in bytes.
    ///   - readOnlyAt: The setting `disk_read_only_at`; nil if it is off.
    ///   - isShort: Whether a disk is near that limit.
    ///   - isFull: Whether the cluster is read-only because a disk has reached that limit.
    init(wal: UInt64, used: UInt64, free: UInt64, readOnlyAt: Int?, isShort: Bool, isFull: Bool) {
        // A quarter of the free space is rounded down to a power of two, so that the value seldom changes.
        var quarter = Self.gigabyte
        while quarter * 2 <= free / 4 { quarter *= 2 }
        guard isShort || isFull || readOnlyAt == nil else {
            (all, members) = (nil, quarter)
            return
        }
        // A slot is given up two points before the cluster would become read-only. One that holds less than
        // a twentieth of the disk is not the cause of the shortage, and is kept while Postgres can run.
        let size = used + free
        let reserve = size / 100 * UInt64(102 - (readOnlyAt ?? Self.mostUsage))
        let wanted = max(wal + free - min(wal + free, reserve), size / 20)
        let limit = isFull ? min(wanted, wal + free / 2) : wanted
        (all, members) = (limit, min(quarter, limit / 4 * 3))
    }

    init(measuring instance: PostgresInstance, under configuration: ManagedConfiguration) throws {
        let directory = instance.data("pg_wal")
        let hasWAL = Files.isDirectory(directory)
        let disk = try Files.space(at: hasWAL ? directory : instance.dataDirectory)
        // A checkpoint may remove a WAL file after it was listed. Such a file counts as zero bytes.
        let sizes = hasWAL ? try Files.list(directory).map { Files.size(of: "\(directory)/\($0)") ?? 0 } : []
        self.init(
            wal: sizes.reduce(0, +), used: disk.used, free: disk.free, readOnlyAt: configuration.diskLimit,
            isShort: configuration.savesSpace, isFull: configuration.isReadOnly)
    }
}
