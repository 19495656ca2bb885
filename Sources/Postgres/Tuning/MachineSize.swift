internal import Glibc
internal import Platform

/// What Postgres may use of this machine.
struct MachineSize: Hashable, CustomStringConvertible {
    var memoryMegabytes: Int
    var cores: Int
    /// The size of the file system of the WAL.
    var diskMegabytes: Int

    var description: String {
        "\(memoryMegabytes) MB of memory, \(cores) cores and \(diskMegabytes) MB of disk"
    }
}

extension MachineSize {
    /// Postgres runs in the guard's cgroup, which under systemd is not the agent's.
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

    /// Keeps four binary digits. Memory differs a little from boot to boot, and the size of a ZFS or a thin
    /// volume from minute to minute, which must not change a setting.
    static func rounded(_ number: Int) -> Int {
        let step = 1 << max(0, Int.bitWidth - number.leadingZeroBitCount - 4)
        return (number + step / 2) / step * step
    }

    /// Nil while no guard runs.
    private static func guardProcess(_ instance: PostgresInstance) -> Int32? {
        Sockets.listener(at: GuardProgram.socketPath(runtimeDirectory: instance.runtimeDirectory))
    }
}

extension PostgresInstance {
    package var memoryMegabytes: Int { get throws { try MachineSize(of: self).memoryMegabytes } }
}

/// The tightest limits of a cgroup and of those above it, in either version of cgroups.
struct CgroupLimits {
    private(set) var memoryBytes: UInt64?
    private(set) var cores: Int?

    /// - Parameter membership: the text of /proc/PID/cgroup.
    init(membership: String, root: String = "/sys/fs/cgroup") {
        for line in membership.split(separator: "\n") {
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3 else { continue }
            // A container may see its own cgroup as the root, and none of the directories below.
            var directory = fields[1].isEmpty ? root : "\(root)/\(fields[1])"
            take(directory)
            for name in fields[2].split(separator: "/") {
                directory += "/\(name)"
                take(directory)
            }
        }
    }

    private mutating func take(_ directory: String) {
        func words(_ name: String) -> [Substring] {
            (try? Files.readText("\(directory)/\(name)"))?.split { $0.isWhitespace || $0 == "," } ?? []
        }
        // Without a limit a file is missing, or holds "max" or -1.
        let memories = ["memory.max", "memory.high", "memory.limit_in_bytes"].flatMap(words)
        memoryBytes = (memories.compactMap { UInt64($0) } + [memoryBytes].compactMap(\.self)).min()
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
