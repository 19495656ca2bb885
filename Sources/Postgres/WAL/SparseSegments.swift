internal import Glibc
internal import Platform
internal import Supervision

/// Turns a standby's `wal_init_zero` off during a switchover (docs/internals/switchover.md: Stopping).
///
/// The primary's shutdown waits until the standbys have flushed its last record. A standby that has no
/// recycled segment must create a segment for that record, which is faster without filling the segment with
/// zeros.
struct SparseSegments {
    /// The free disk space, in bytes, that is required to turn `wal_init_zero` off. If the disk becomes full
    /// during a write to a sparse segment, all of Postgres stops, and not only the walreceiver.
    private static let ampleBytes: UInt64 = 256 << 20

    private let instance: PostgresInstance
    /// The value of `WALReceiverGate.settingsRewriteCount` when `wal_init_zero` was turned off, or nil if the
    /// override is not set. A different count means that an operation has rewritten the settings file since,
    /// and so has removed the override.
    private var turnedOffAt: Int?
    private var warning = ThrottledWarning()

    init(_ instance: PostgresInstance) { self.instance = instance }

    /// Whether the disk of `wal` has enough free space to use sparse segments safely.
    static func fit(in wal: WALDirectory) throws -> Bool { try Files.freeBytes(at: wal.path) >= ampleBytes }

    mutating func follow(_ report: PostgresReport, expectsSwitchover: Bool) {
        guard expectsSwitchover || turnedOffAt != nil, let count = WALReceiverGate.settingsRewriteCount else {
            return
        }
        if count != turnedOffAt { turnedOffAt = nil }
        do {
            // The override is not removed when streaming stops, which saves a reload. The next step of the
            // switchover (the freeze) rewrites the settings file anyway.
            let wal = WALDirectory(instance.dataDirectory)
            let isWanted =
                try expectsSwitchover && (turnedOffAt != nil || report.streaming && Self.fit(in: wal))
            guard isWanted != (turnedOffAt != nil),
                let isChanged = try WALReceiverGate(instance: instance).setSparseSegments(
                    isWanted, since: count)
            else { return }
            turnedOffAt = isWanted ? count : nil
            if isChanged { try Postmaster.find(instance)?.signal(SIGHUP) }
        } catch { warning.log("wal_init_zero can't be changed", [("error", "\(error)")]) }
    }
}
