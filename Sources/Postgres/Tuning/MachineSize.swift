internal import Glibc
internal import Platform

/// The memory, CPU cores and disk space that are available to Postgres on this machine.
struct MachineSize: Hashable, CustomStringConvertible {
    var memoryMegabytes: Int
    var cores: Int
    /// The total size of the file system that holds the WAL, in megabytes.
    var diskMegabytes: Int

    var description: String {
        "\(memoryMegabytes) MB of memory, \(cores) cores and \(diskMegabytes) MB of disk"
    }
}

extension MachineSize {
    /// Measures the machine, and applies the cgroup limits of Postgres.
    ///
    /// The limits are read for the guard, which is the parent process of Postgres, because under systemd the
    /// agent runs in a different cgroup. While no guard is running, the agent's own limits are used.
    init(of instance: PostgresInstance) throws {
        let process = Self.guardProcess(instance).map(String.init) ?? "self"
        let limits = CgroupLimits(membership: try Files.readText("/proc/\(process)/cgroup"))
        let physical = UInt64(sysconf(Int32(_SC_PHYS_PAGES))) * UInt64(sysconf(Int32(_SC_PAGESIZE)))
        let memory = min(physical, limits.memoryBytes ?? .max, instance.tuningMemory ?? .max)
        let wal = instance.data("pg_wal")
        let disk = try Files.space(at: Files.isDirectory(wal) ? wal : instance.dataDirectory).total
        self.init(
            memoryMegabytes: Self.rounded(Int(memory >> 20)),
            cores: max(1, min(sysconf(Int32(_SC_NPROCESSORS_ONLN)), limits.cores ?? .max)),
            diskMegabytes: Self.rounded(Int(disk >> 20)))
    }

    /// Rounds `number` to four significant binary digits, so that small variations do not change a tuned
    /// setting. The memory size differs a little from boot to boot, and the size of a ZFS or thin volume
    /// differs from minute to minute.
    static func rounded(_ number: Int) -> Int {
        let step = 1 << max(0, Int.bitWidth - number.leadingZeroBitCount - 4)
        return (number + step / 2) / step * step
    }

    /// Returns the PID of the guard, the process that starts Postgres. Returns nil while no guard is running.
    private static func guardProcess(_ instance: PostgresInstance) -> Int32? {
        Sockets.listener(at: GuardLaunchCommand.socketPath(runtimeDirectory: instance.runtimeDirectory))
    }
}

extension PostgresInstance {
    package var memoryMegabytes: Int { get throws { try MachineSize(of: self).memoryMegabytes } }
}

/// The lowest limits on memory, CPU and processes of a cgroup and all its ancestors. Both cgroup v1 and
/// cgroup v2 are supported.
struct CgroupLimits {
    private(set) var memoryBytes: UInt64?
    private(set) var cores: Int?
    private(set) var processes: Int?

    /// Reads the limits that apply to one process.
    ///
    /// - Parameter membership: The contents of the process's file `/proc/PID/cgroup`.
    init(membership: String, root: String = "/sys/fs/cgroup") {
        for line in membership.split(separator: "\n") {
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3 else { continue }
            // The root directory is read too. A container may see its own cgroup as the root, and the
            // directories of the listed path then do not exist.
            var directory = fields[1].isEmpty ? root : "\(root)/\(fields[1])"
            applyLimits(directory)
            for name in fields[2].split(separator: "/") {
                directory += "/\(name)"
                applyLimits(directory)
            }
        }
    }

    private mutating func applyLimits(_ directory: String) {
        func words(_ name: String) -> [Substring] {
            (try? Files.readText("\(directory)/\(name)"))?.split { $0.isWhitespace || $0 == "," } ?? []
        }
        // If no limit is set, the file is missing or contains "max" or -1. None of these parses as an
        // unsigned number.
        let memories = ["memory.max", "memory.high", "memory.limit_in_bytes"].flatMap(words)
        memoryBytes = (memories.compactMap { UInt64($0) } + [memoryBytes].compactMap(\.self)).min()
        processes = (words("pids.max").compactMap { Int($0) } + [processes].compactMap(\.self)).min()
        let share = ["cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"].flatMap(words).compactMap { Int($0) }
        if share.count == 2, share.allSatisfy({ $0 > 0 }) {
            cores = min(cores ?? .max, (share[0] + share[1] - 1) / share[1])
        }
        let allowed = words("cpuset.cpus").reduce(0) { count, range in
            let ends = range.split(separator: "-").compactMap { Int($0) }
            return count + (ends.last ?? 0) - (ends.first ?? 0) + 1
        }
        if allowed > 0 { cores = min(cores ?? .max, allowed) }
    }
}
