public import Config
internal import Glibc
internal import Platform
public import Supervision

/// What of a machine matters to Postgres and its agent, as the kernel tells it; nil where it does not.
public struct MachineFacts: Hashable, Sendable {
    public struct Disk: Hashable, Sendable {
        public var setting: String
        public var path: String
        public var freeBytes: UInt64
    }

    public var disks: [Disk] = []
    /// Whether something keeps the clock right. Left out by `init(of:)`: an agent that may not set the clock
    /// may not ask either.
    public var isClockKept: Bool?
    public var clockSource: String?
    public var overcommit: Int?
    public var sharedMemoryBytes: UInt64?
    /// The running postmaster's limit of open files.
    public var openFiles: Int?
    public var memoryLimitBytes: UInt64?
    /// The user who owns the data directory.
    public var owner: UInt32?
    public var removesIPC: Bool?

    public init() {}

    /// Reads it. May wait for a disk: never on the control thread.
    public init(of configuration: Configuration) {
        var places = [
            ("data_directory", configuration.dataDirectory),
            ("state_directory", configuration.stateDirectory),
        ]
        let wal = "\(configuration.dataDirectory)/pg_wal"
        if Self.device(wal) != Self.device(configuration.dataDirectory) { places.append(("pg_wal", wal)) }
        for (setting, path) in places {
            guard let free = try? Files.freeBytes(at: path) else { continue }
            disks.append(Disk(setting: setting, path: path, freeBytes: free))
        }
        clockSource = Self.line("/sys/devices/system/clocksource/clocksource0/current_clocksource")
        overcommit = Self.line("/proc/sys/vm/overcommit_memory").flatMap { Int($0) }
        sharedMemoryBytes = try? Files.freeBytes(at: "/dev/shm")
        owner = (try? Files.owner(of: configuration.dataDirectory))?.uid
        // A drop-in may say otherwise: then this is one warning too many, and no more.
        removesIPC = Self.text("/etc/systemd/logind.conf").map { !$0.contains("\nRemoveIPC=no") }
        readPostmaster(configuration.dataDirectory)
    }

    private mutating func readPostmaster(_ directory: String) {
        guard let pid = PostmasterFile(in: directory)?.pid else { return }
        let limits = Self.text("/proc/\(pid)/limits")?.split(separator: "\n") ?? []
        let files = limits.first { $0.hasPrefix("Max open files") }
        openFiles = files?.split(separator: " ").dropFirst(3).first.flatMap { Int($0) }
        guard let group = Self.line("/proc/\(pid)/cgroup"), group.hasPrefix("0::") else { return }
        memoryLimitBytes = Self.line("/sys/fs/cgroup\(group.dropFirst(3))/memory.max").flatMap { UInt64($0) }
    }

    /// The file system that something lies on; nil when it can't be looked at.
    private static func device(_ path: String) -> dev_t? {
        var status = stat()
        return stat(path, &status) == 0 ? status.st_dev : nil
    }

    private static func text(_ path: String) -> String? { try? Files.readText(path, limit: 1 << 16) }

    private static func line(_ path: String) -> String? {
        text(path)?.split(separator: "\n").first.map(String.init)
    }
}

extension MachineFacts {
    private static let scarceBytes: UInt64 = 2 << 30
    private static let fewFiles = 4096
    private static let littleSharedMemory: UInt64 = 60 << 20
    private static let littleMemory: UInt64 = 512 << 20
    private static let firstOrdinaryUser: UInt32 = 1000

    /// What is wrong with it, or that nothing is.
    public var findings: [Finding] {
        let found = disks.compactMap(Self.scarcity) + clock + memory + limits
        return found.isEmpty
            ? [Finding(.ok, "machine", "no problems found with disk, clock, kernel or limits")] : found
    }

    private static func scarcity(_ disk: Disk) -> Finding? {
        guard disk.freeBytes < scarceBytes else { return nil }
        return Finding(
            disk.freeBytes < scarceBytes / 8 ? .alarm : .warning, "disk",
            "the disk that holds \(disk.setting) (\(disk.path)) has only \(disk.freeBytes.byteSize) free",
            remedy: Finding.fullDiskRemedy)
    }

    private var clock: [Finding] {
        var found: [Finding] = []
        if isClockKept == false {
            found.append(
                Finding(
                    .note, "clock",
                    "the clock is not synchronized (NTP): the members' timestamps may drift apart",
                    remedy: "apt install chrony"))
        }
        if let clockSource, ["hpet", "acpi_pm", "jiffies"].contains(clockSource) {
            found.append(
                Finding(
                    .warning, "clock",
                    "the kernel uses the clock source \(clockSource), which is slow to read and can "
                        + "slow down Postgres",
                    remedy: "run `dmesg` to see why the kernel stopped using the faster clock source, tsc"))
        }
        return found
    }

    private var memory: [Finding] {
        var found: [Finding] = []
        if let bytes = memoryLimitBytes, bytes < Self.littleMemory {
            found.append(
                Finding(
                    .warning, "memory",
                    "Postgres is limited to \(bytes.byteSize) of memory, and is killed if it uses more",
                    remedy:
                        "raise MemoryMax in the systemd unit that runs Postgres, or the "
                        + "container's memory limit"
                ))
        }
        if let bytes = sharedMemoryBytes, bytes < Self.littleSharedMemory {
            found.append(
                Finding(
                    .warning, "memory",
                    "/dev/shm has only \(bytes.byteSize): parallel queries can fail for "
                        + "lack of shared memory",
                    remedy: "mount -o remount,size=1G /dev/shm; for a container, use --shm-size=1g"))
        }
        if overcommit == 1 {
            found.append(
                Finding(
                    .warning, "memory",
                    "vm.overcommit_memory is 1: the OOM killer may kill Postgres",
                    remedy:
                        "first raise vm.overcommit_ratio until CommitLimit in /proc/meminfo is "
                        + "well above Committed_AS. Only then run `sysctl -w vm.overcommit_memory=2`, "
                        + "because with a low CommitLimit new processes would fail. Try this on a standby "
                        + "before the primary. Finally, save both settings in /etc/sysctl.d"))
        }
        return found
    }

    private var limits: [Finding] {
        var found: [Finding] = []
        if let openFiles, openFiles < Self.fewFiles {
            found.append(
                Finding(
                    .warning, "limits",
                    "each Postgres process may open only \(openFiles) files, which may be too "
                        + "few under load",
                    remedy: "set LimitNOFILE=65536 in the systemd unit that starts Postgres"))
        }
        if let owner, owner >= Self.firstOrdinaryUser, removesIPC == true {
            found.append(
                Finding(
                    .alarm, "limits",
                    "systemd-logind removes the shared memory of user \(owner) when that user logs "
                        + "out, which can crash Postgres",
                    remedy:
                        "set RemoveIPC=no in /etc/systemd/logind.conf, then systemctl restart systemd-logind")
            )
        }
        return found
    }
}
