internal import Glibc
internal import Platform
internal import Supervision

/// Turns a standby's `wal_init_zero` off during a switchover (docs/internals/switchover.md: Stopping).
///
/// The primary's shutdown waits until the standbys have flushed its last record, for which a standby without
/// recycled segments must create one.
struct SparseSegments {
    /// A disk that runs full inside a sparse segment ends Postgres, and not just its walreceiver.
    private static let ampleBytes: UInt64 = 256 << 20

    private let instance: PostgresInstance
    /// The gate's count of moves when the setting was turned off. A later move has undone that.
    private var turnedOffAt: Int?
    private var warning = ThrottledWarning()

    init(_ instance: PostgresInstance) { self.instance = instance }

    static func fit(in wal: WALDirectory) throws -> Bool { try Files.freeBytes(at: wal.path) >= ampleBytes }

    mutating func follow(_ report: PostgresReport, expectsSwitchover: Bool) {
        guard expectsSwitchover || turnedOffAt != nil, let count = Gate.moveCount else { return }
        if count != turnedOffAt { turnedOffAt = nil }
        do {
            // The end of the stream needs no reload: the freeze that follows moves the gate.
            let wal = WALDirectory(instance.dataDirectory)
            let isWanted =
                try expectsSwitchover && (turnedOffAt != nil || report.streaming && Self.fit(in: wal))
            guard isWanted != (turnedOffAt != nil),
                let isChanged = try Gate(instance: instance).leaveSparse(isWanted, since: count)
            else { return }
            turnedOffAt = isWanted ? count : nil
            if isChanged { try Postmaster.find(instance)?.signal(SIGHUP) }
        } catch { warning.log("wal_init_zero can't be changed", [("error", "\(error)")]) }
    }
}
