/// Computes the Postgres settings for `tuning = auto` from the size of the machine
/// (docs/operate/parameters.md: Tuning).
struct TunedValues {
    let machine: MachineSize
    let connections: Int
    /// Whether Postgres should write and keep less WAL, because the disk is filling up.
    var savesSpace = false

    /// The value of `max_worker_processes`. It is the same on every machine, because a standby must not have
    /// a lower value than its primary.
    private static let workerProcesses = 32
    /// The number of worker processes that parallel queries may not use, so that they stay available for
    /// logical replication and extensions.
    private static let otherWorkers = 8

    static let names = TunedValues(
        machine: MachineSize(memoryMegabytes: 1024, cores: 1, diskMegabytes: 1024), connections: 1
    ).values.map(\.name)

    var values: [(name: String, value: String)] { memoryValues + walValues + workerValues }

    private var memoryValues: [(name: String, value: String)] {
        let memory = machine.memoryMegabytes
        let isSmall = memory < 512
        let buffers = memory / (isSmall ? 8 : 4)
        // The divisor includes a factor of 3, because one query can allocate `work_mem` several times.
        let work = Self.bounded((memory - buffers) / (3 * max(connections, 1)), isSmall ? 2 : 4, 64)
        return [
            ("shared_buffers", "\(buffers)MB"),
            ("effective_cache_size", "\(isSmall ? memory / 2 : memory / 4 * 3)MB"),
            ("work_mem", "\(work)MB"), ("maintenance_work_mem", "\(Self.bounded(memory / 16, 16, 2048))MB"),
        ]
    }

    /// The settings for the size of the WAL. `max_wal_size` has an upper limit even on a large disk, because
    /// more WAL between two checkpoints makes crash recovery and rewinds slower.
    private var walValues: [(name: String, value: String)] {
        let useful = Self.bounded(machine.memoryMegabytes / 4, 1024, 16384)
        let most = Self.bounded(machine.diskMegabytes / (savesSpace ? 50 : 10), 64, useful)
        // Compression is turned on when the disk is filling up. The first read of new rows sets hint bits and
        // so writes full page images to the WAL, which could fill a disk that is just below its limit.
        return [("max_wal_size", "\(most)MB"), ("min_wal_size", "\(Self.bounded(most / 8, 32, 1024))MB")]
            + (savesSpace ? [("wal_compression", "on")] : [])
    }

    private var workerValues: [(name: String, value: String)] {
        let helpers = Self.bounded(machine.cores / 2, 0, 4)
        return [
            ("max_worker_processes", "\(Self.workerProcesses)"),
            ("max_parallel_workers", "\(min(machine.cores, Self.workerProcesses - Self.otherWorkers))"),
            ("max_parallel_workers_per_gather", "\(helpers)"),
            ("max_parallel_maintenance_workers", "\(helpers)"),
            ("autovacuum_max_workers", "\(Self.bounded(machine.cores / 4, 3, 8))"),
        ]
    }

    /// The upper limit for `wal_keep_size`, in megabytes, so that the kept WAL does not fill a small disk.
    var keptMegabytes: Int { max(32, machine.diskMegabytes / (savesSpace ? 200 : 20)) }

    private static func bounded(_ value: Int, _ least: Int, _ most: Int) -> Int {
        max(least, min(value, most))
    }
}
