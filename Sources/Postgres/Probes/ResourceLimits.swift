internal import Glibc
internal import Platform
public import Supervision

/// Reads the limits that apply to one process, so that a message about a shortage can name them.
public struct ResourceLimits {
    private let directory: String

    /// - Parameter pid: The process, or nil for the agent itself.
    public init(of pid: Int32?) { directory = "/proc/" + (pid.map(String.init) ?? "self") }

    /// Returns the limits on `resource` as a remark in parentheses, with a leading space. The text is empty
    /// if no limit is set or none can be read.
    public func describe(_ resource: Shortage.Resource) -> String {
        let limits = limits(on: resource).compactMap(\.self)
        return limits.isEmpty ? "" : " (limits: \(limits.joined(separator: ", ")))"
    }

    private func limits(on resource: Shortage.Resource) -> [String?] {
        switch resource {
        case .processes:
            return [
                cgroup?.processes.map { "the cgroup's pids.max is \($0)" },
                softLimit("Max processes").map { "RLIMIT_NPROC is \($0)" },
            ]
        case .memory:
            let physical = UInt64(sysconf(Int32(_SC_PHYS_PAGES))) * UInt64(sysconf(Int32(_SC_PAGESIZE)))
            return [
                cgroup?.memoryBytes.flatMap { $0 < physical ? "the cgroup may use \($0.byteSize)" : nil },
                softLimit("Max address space").map { "RLIMIT_AS is \($0.byteSize)" },
                softLimit("Max data size").map { "RLIMIT_DATA is \($0.byteSize)" },
                Self.sysctl("vm/overcommit_memory") == [2] ? "vm.overcommit_memory is 2" : nil,
                "the machine has \(physical.byteSize)",
            ]
        case .descriptors:
            return [
                descriptorLimit.map { "RLIMIT_NOFILE is \($0)" },
                Self.fullFileTable.map { "fs.file-max is \($0)" },
            ]
        case .ports:
            let range = Self.sysctl("net/ipv4/ip_local_port_range")
            return [range.count == 2 ? "net.ipv4.ip_local_port_range is \(range[0]) to \(range[1])" : nil]
        case .sharedMemory, .log, .packetSize: return []
        }
    }

    /// Whether the process can't open another descriptor, because it has reached its own limit or the
    /// machine's. A new descriptor gets the lowest free number, and that number must be below the limit.
    var isOutOfDescriptors: Bool {
        if Self.fullFileTable != nil { return true }
        guard let limit = softLimit("Max open files"), let open = try? Files.list(directory + "/fd") else {
            return false
        }
        return open.count { UInt64($0) ?? .max < limit } >= limit
    }

    /// The agent's own limit is not read from /proc, because that would need a descriptor.
    private var descriptorLimit: UInt64? {
        guard directory == "/proc/self" else { return softLimit("Max open files") }
        return UInt64(exactly: sysconf(Int32(_SC_OPEN_MAX)))
    }

    /// The machine's limit on open files if that limit is reached; otherwise nil.
    private static var fullFileTable: UInt64? {
        let numbers = sysctl("fs/file-nr")
        return numbers.count == 3 && numbers[0] >= numbers[2] ? numbers[2] : nil
    }

    private var cgroup: CgroupLimits? {
        (try? Files.readText(directory + "/cgroup")).map { CgroupLimits(membership: $0) }
    }

    /// Returns the soft limit in the line of /proc/PID/limits that begins with `name`, or nil if it is
    /// unlimited.
    private func softLimit(_ name: String) -> UInt64? {
        let line = (try? Files.readText(directory + "/limits"))?.split(separator: "\n").first {
            $0.hasPrefix(name)
        }
        return line?.dropFirst(name.count).split(separator: " ").first.flatMap { UInt64($0) }
    }

    private static func sysctl(_ name: String) -> [UInt64] {
        let text = (try? Files.readText("/proc/sys/" + name, limit: 256)) ?? ""
        return text.split(whereSeparator: \.isWhitespace).compactMap { UInt64($0) }
    }
}
