public import Platform
public import Supervision

/// Measures the disk usage of the data directory, the WAL and the tablespaces, and reports the fullest disk.
///
/// This probe does not share a thread with `StorageProbe`, which tests the WAL disk. Otherwise a hanging
/// tablespace would be mistaken for a hanging WAL disk.
public final class SpaceProbe: Sendable {
    private struct DiskMeasurement {
        let takenAt = BootClock.now()
        var disks: [DiskUse] = []
    }

    private let instance: PostgresInstance
    private let thread: ProbeThread<DiskMeasurement>

    public init(instance: PostgresInstance) throws(SystemError) {
        self.instance = instance
        thread = try ProbeThread(every: .seconds(1), whileWanted: .milliseconds(100), DiskMeasurement())
    }

    /// Starts the probe's thread, which runs until the process exits. Call this method only once.
    public func start() throws(SystemError) {
        try thread.start(name: "space-probe") { [instance] _, _ in
            DiskMeasurement(disks: Self.disks(of: instance))
        }
    }

    /// Sets whether to measure every 100 ms instead of every second, because little space is left. Any thread
    /// may call this method.
    public func hurry(_ isHurried: Bool) { thread.want(isHurried) }

    /// The usage of the disk that is fullest by percentage; nil while there is no data directory. Any thread
    /// may read this property.
    public var fullest: DiskUse? { thread.now.finding.disks.max { $0.percent < $1.percent } }

    /// The free space on the WAL disk, in bytes. It is nil if the measurement is missing or older than
    /// `StorageProbe.interval`. The caller should then use the newer value from `StorageProbe`.
    public var walFreeBytes: UInt64? {
        let found = thread.now.finding
        guard found.takenAt.elapsed < StorageProbe.interval else { return nil }
        return found.disks.first { $0.path == instance.data("pg_wal") }?.freeBytes
    }

    private static func disks(of instance: PostgresInstance) -> [DiskUse] {
        let holdsReplacedData = Files.exists(instance.previousDirectory)
        // A directory that can't be measured is skipped, because it is missing while a clone or a rewind
        // replaces it.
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
    /// The paths of the data directory, the WAL directory and the tablespaces. The tablespaces are left out
    /// if they can't be listed.
    var dataPaths: [String] {
        [dataDirectory, data("pg_wal")] + ((try? Tablespace.linked(from: dataDirectory)) ?? []).map(\.path)
    }
}
