/// The values of `tuning = auto` (docs/operate/parameters.md: Tuning).
struct Tuning {
    let machine: MachineSize
    let connections: Int
    /// The disk is filling.
    var savesSpace = false

    /// A standby must not have fewer than its primary, so this does not follow the machine.
    private static let workerProcesses = 32
    /// So many of those are left to logical replication and extensions.
    private static let otherWorkers = 8

    static let names = Tuning(
        machine: MachineSize(memoryMegabytes: 1024, cores: 1, diskMegabytes: 1024), connections: 1
    ).values.map(\.name)

    var values: [(name: String, value: String)] { memoryValues + walValues + workerValues }

    private var memoryValues: [(name: String, value: String)] {
        let memory = machine.memoryMegabytes
        let isSmall = memory < 512
        let buffers = memory / (isSmall ? 8 : 4)
        // A query may use work_mem several times over.
        let work = Self.bounded((memory - buffers) / (3 * max(connections, 1)), isSmall ? 2 : 4, 64)
        return [
            ("shared_buffers", "\(buffers)MB"),
            ("effective_cache_size", "\(isSmall ? memory / 2 : memory / 4 * 3)MB"),
            ("work_mem", "\(work)MB"), ("maintenance_work_mem", "\(Self.bounded(memory / 16, 16, 2048))MB"),
        ]
    }

    /// More WAL between two checkpoints also makes crash recovery and rewinds longer.
    private var walValues: [(name: String, value: String)] {
        let useful = Self.bounded(machine.memoryMegabytes / 4, 1024, 16384)
        let most = Self.bounded(machine.diskMegabytes / (savesSpace ? 50 : 10), 64, useful)
        // The first read of new rows logs their pages, which could fill a disk that is just below its limit.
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

    /// The most `wal_keep_size` that a small disk can spare.
    var keptMegabytes: Int { max(32, machine.diskMegabytes / (savesSpace ? 200 : 20)) }

    private static func bounded(_ value: Int, _ least: Int, _ most: Int) -> Int {
        max(least, min(value, most))
    }
}
