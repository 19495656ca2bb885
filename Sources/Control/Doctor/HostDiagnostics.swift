public import Config
internal import Glibc
internal import Platform
public import Supervision

/// The properties of this machine that affect Postgres and the agent, such as free disk space and kernel
/// settings. `matriarch doctor` checks them. A property is nil if the operating system does not report it.
public struct HostDiagnostics: Hashable, Sendable {
    /// The free space on the file system that holds one of the node's directories.
    public struct Disk: Hashable, Sendable {
        public var setting: String
        public var path: String
        public var freeBytes: UInt64
    }

    public var disks: [Disk] = []
    /// Whether a service such as NTP keeps the system clock synchronized. `init(of:)` leaves this nil,
    /// because the system call that reports it can also set the clock, and the agent is not permitted to make
    /// that call.
    public var isClockSynchronized: Bool?
    public var clockSource: String?
    public var overcommit: Int?
    public var sharedMemoryBytes: UInt64?
    /// The maximum number of files that the running postmaster may open, or nil if Postgres is not running.
    public var openFiles: Int?
    public var memoryLimitBytes: UInt64?
    /// The ID of the user who owns the data directory.
    public var owner: UInt32?
    public var removesIPC: Bool?

    public init() {}

    /// Reads the properties of this machine. This may block on disk I/O, so the agent must never call it on
    /// the thread of its main event loop (the control thread).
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
        // Only the main logind.conf is read. If a drop-in file sets RemoveIPC=no, the only consequence is a
        // false alarm.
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

    /// Returns the device ID of the file system that contains `path`, or nil if `stat` fails.
    private static func device(_ path: String) -> dev_t? {
        var status = stat()
        return stat(path, &status) == 0 ? status.st_dev : nil
    }

    private static func text(_ path: String) -> String? { try? Files.readText(path, limit: 1 << 16) }

    private static func line(_ path: String) -> String? {
        text(path)?.split(separator: "\n").first.map(String.init)
    }
}

extension HostDiagnostics {
    private static let scarceBytes: UInt64 = 2 << 30
    private static let fewFiles = 4096
    private static let littleSharedMemory: UInt64 = 60 << 20
    private static let littleMemory: UInt64 = 512 << 20
    private static let firstOrdinaryUser: UInt32 = 1000

    /// The problems found with this machine, or a single finding that says there are none.
    public var findings: [DiagnosticFinding] {
        let found = disks.compactMap(Self.scarcity) + clock + memory + limits
        return found.isEmpty
            ? [DiagnosticFinding(.ok, "machine", "no problems found with disk, clock, kernel or limits")]
            : found
    }

    private static func scarcity(_ disk: Disk) -> DiagnosticFinding? {
        guard disk.freeBytes < scarceBytes else { return nil }
        return DiagnosticFinding(
            disk.freeBytes < scarceBytes / 8 ? .alarm : .warning, "disk",
            "the disk that holds \(disk.setting) (\(disk.path)) has only \(disk.freeBytes.byteSize) free",
            remedy: DiagnosticFinding.fullDiskRemedy)
    }

    private var clock: [DiagnosticFinding] {
        var found: [DiagnosticFinding] = []
        if isClockSynchronized == false {
            found.append(
                DiagnosticFinding(
                    .note, "clock",
                    "the clock is not synchronized (NTP): the members' timestamps may drift apart",
                    remedy: "apt install chrony"))
        }
        if let clockSource, ["hpet", "acpi_pm", "jiffies"].contains(clockSource) {
            found.append(
                DiagnosticFinding(
                    .warning, "clock",
                    "the kernel uses the clock source \(clockSource), which is slow to read and can "
                        + "slow down Postgres",
                    remedy: "run `dmesg` to see why the kernel stopped using the faster clock source, tsc"))
        }
        return found
    }

    private var memory: [DiagnosticFinding] {
        var found: [DiagnosticFinding] = []
        if let bytes = memoryLimitBytes, bytes < Self.littleMemory {
            found.append(
                DiagnosticFinding(
                    .warning, "memory",
                    "Postgres is limited to \(bytes.byteSize) of memory, and is killed if it uses more",
                    remedy:
                        "raise MemoryMax in the systemd unit that runs Postgres, or the "
                        + "container's memory limit"
                ))
        }
        if let bytes = sharedMemoryBytes, bytes < Self.littleSharedMemory {
            found.append(
                DiagnosticFinding(
                    .warning, "memory",
                    "/dev/shm has only \(bytes.byteSize): parallel queries can fail for "
                        + "lack of shared memory",
                    remedy: "mount -o remount,size=1G /dev/shm; for a container, use --shm-size=1g"))
        }
        if overcommit == 1 {
            found.append(
                DiagnosticFinding(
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

    private var limits: [DiagnosticFinding] {
        var found: [DiagnosticFinding] = []
        if let openFiles, openFiles < Self.fewFiles {
            found.append(
                DiagnosticFinding(
                    .warning, "limits",
                    "each Postgres process may open only \(openFiles) files, which may be too "
                        + "few under load",
                    remedy: "set LimitNOFILE=65536 in the systemd unit that starts Postgres"))
        }
        if let owner, owner >= Self.firstOrdinaryUser, removesIPC == true {
            found.append(
                DiagnosticFinding(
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
