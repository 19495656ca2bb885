public import Platform
public import Supervision

/// Finds the fullest of the disks with the data, the WAL and the tablespaces. It has a thread of its own, so
/// that a tablespace that hangs does not pass for a WAL disk that does.
public final class SpaceProbe: Sendable {
    private struct Finding {
        let takenAt = BootClock.now()
        var disks: [DiskUse] = []
    }

    private let instance: PostgresInstance
    private let thread: ProbeThread<Finding>

    public init(instance: PostgresInstance) throws(SystemError) {
        self.instance = instance
        thread = try ProbeThread(every: .seconds(1), whileWanted: .milliseconds(100), Finding())
    }

    /// Starts the thread, which ends with the process; called once.
    public func start() throws(SystemError) {
        try thread.start(name: "space-probe") { [instance] _, _ in Finding(disks: Self.disks(of: instance)) }
    }

    /// Whether to probe more often, because little space is left. From any thread.
    public func hurry(_ isHurried: Bool) { thread.want(isHurried) }

    /// Nil while there is no data directory. Any thread may read this.
    public var fullest: DiskUse? { thread.now.finding.disks.max { $0.percent < $1.percent } }

    /// The free space for WAL; nil if the figure is so old that `StorageProbe` has a newer one.
    public var walFreeBytes: UInt64? {
        let found = thread.now.finding
        guard found.takenAt.elapsed < StorageProbe.interval else { return nil }
        return found.disks.first { $0.path == instance.data("pg_wal") }?.freeBytes
    }

    private static func disks(of instance: PostgresInstance) -> [DiskUse] {
        let holdsReplacedData = Files.exists(instance.previousDirectory)
        // A directory is missing while a clone or a rewind replaces it.
        return instance.dataPaths.compactMap { path in
            guard let space = try? Files.space(at: path) else { return nil }
            var disk = DiskUse(path: path, usedBytes: space.used, freeBytes: space.free)
            (disk.usedInodes, disk.freeInodes) = (space.usedInodes, space.freeInodes)
            if holdsReplacedData { disk.holdsReplacedData = true }
            return disk
        }
    }
}

extension PostgresInstance {
    /// The directories of the data, the WAL and the tablespaces, as far as they can be found.
    var dataPaths: [String] {
        [dataDirectory, data("pg_wal")] + ((try? Tablespace.linked(from: dataDirectory)) ?? []).map(\.path)
    }
}
