internal import Glibc
internal import Platform

/// A resource that a node can be made to run out of. All need root and network namespaces.
public enum Scarcity: String, CaseIterable, Sendable {
    /// No program of the node can start another process or thread.
    case processes
    /// New backends get no memory, as with `vm.overcommit_memory = 2`.
    case memory
    /// The agent is killed again and again, as the OOM killer does, and is started again at once.
    case agentMemory = "agent-memory"
    case descriptors
    case agentDescriptors = "agent-descriptors"
    case proxyDescriptors = "proxy-descriptors"
    /// /dev/shm is full. The node needs `prepareForScarcity`.
    case sharedMemory = "shared-memory"
    case ports
    /// The reader of the node's output stops. The node needs `prepareForScarcity`.
    case log
    case packetSize = "packet-size"

    static let processGroups = "/sys/fs/cgroup/pids/"

    /// The kind and the part of the alarm that must name this shortage.
    public var alarm: (kind: String, part: String) {
        switch self {
        case .agentMemory: ("restart-loop", "agent")
        case .agentDescriptors, .proxyDescriptors: ("resource-exhausted", "descriptors")
        default: ("resource-exhausted", rawValue)
        }
    }

    /// Whether a primary with this shortage must be replaced. With any other, the open sessions of a plain
    /// PostgreSQL would keep working.
    public var needsFailover: Bool { [.agentMemory, .log, .packetSize].contains(self) }
}

extension ClusterNode {
    var ownSharedMemory: String { directory + "/shm" }
    private var logPipe: String { directory + "/log.pipe" }

    /// Gives the node a small /dev/shm of its own, and sends its output through a pipe that belongs to root,
    /// as in a container. Call this before the node's first start.
    public func prepareForScarcity() throws {
        try installation.machine.makeDirectory(ownSharedMemory)
        _ = try SmallDisk(at: ownSharedMemory, kilobytes: 16 << 10)
        try system("mkfifo", logPipe) { mkfifo(logPipe, 0o600) }
    }

    /// Returns the file to which the node's programs write. If that is the pipe, its reader is started first.
    func outputPath() throws -> String {
        guard Files.exists(logPipe) else { return logPath }
        if logReader == nil {
            _ = try ChildProcess.spawn(
                executable: "/bin/sh", arguments: ["-c", "exec cat <> \"$0\" >> \"$1\"", logPipe, logPath],
                environment: Tool.variables([Processes.marker: directory + "/"]), detached: true)
        }
        return logPipe
    }

    private var logReader: Processes.Entry? { Processes.head(of: marks, running: "cat") }

    /// Makes the node run out of a resource.
    ///
    /// - Returns: A function that ends the shortage.
    public func run(outOf resource: Scarcity) throws -> () throws -> Void {
        switch resource {
        case .processes: return try limitProcesses()
        case .memory:
            let size = ProcessTable.counter("VmSize:", in: "status", of: try process(.postmaster).pid) ?? 0
            return try limit("as", of: .postmaster, to: (size + 64) << 10)
        case .agentMemory: return try keepKillingAgent().stop
        case .descriptors: return try limitDescriptors(of: .postmaster)
        case .agentDescriptors: return try limitDescriptors(of: .agent)
        case .proxyDescriptors: return try limitDescriptors(of: .relay)
        case .sharedMemory:
            let disk = SmallDisk(mountedAt: ownSharedMemory)
            try disk.fill()
            return disk.makeRoom
        case .ports:
            try setNetwork("ip_local_reserved_ports", to: "1024-65535")
            return { try self.setNetwork("ip_local_reserved_ports", to: "") }
        case .log: return try stallLog()
        case .packetSize:
            try cut(.large)
            return heal
        }
    }

    private func setNetwork(_ name: String, to value: String) throws {
        guard place.port != nil else { throw LabError("\(self.name) has no network namespace of its own") }
        try Tool.run(place.prefix + ["sh", "-c", "echo \"$0\" > /proc/sys/net/ipv4/\(name)", value])
    }

    /// Lowers a soft limit of one running program.
    private func limit(_ resource: String, of part: Part, to value: UInt64) throws -> () throws -> Void {
        let process = try process(part)
        let words = installation.machine.asPostgres + ["prlimit", "--pid", "\(process.pid)"]
        let former = try Tool.run(words + ["--\(resource)", "--noheadings", "--output=SOFT"])
        try Tool.run(words + ["--\(resource)=\(value):"])
        return {
            guard Processes.isAlive(process) else { return }
            try Tool.run(words + ["--\(resource)=\(former.filter { !$0.isWhitespace }):"])
        }
    }

    /// The limit is the lowest descriptor number that stays free, so the open descriptors keep working.
    private func limitDescriptors(of part: Part) throws -> () throws -> Void {
        var lowest = UInt64.max
        for _ in 1...5 {
            let open = Set(try Files.list("/proc/\(try process(part).pid)/fd").compactMap { UInt64($0) })
            lowest = min(lowest, (0...).first { !open.contains($0) } ?? 0)
            pause(.milliseconds(50))
        }
        return try limit("nofile", of: part, to: lowest)
    }

    /// Uses a cgroup of version 1 for the whole node if possible, and otherwise the postmaster's rlimit.
    private func limitProcesses() throws -> () throws -> Void {
        guard access(Scarcity.processGroups + "tasks", W_OK) == 0 else {
            return try limit("nproc", of: .postmaster, to: 1)
        }
        let group = Scarcity.processGroups + Throttle.name(of: directory)
        try Files.makeDirectory(group, mode: 0o755)
        func write(_ text: String, to file: String) throws {
            try Files.overwrite("\(group)/\(file)", Array(text.utf8))
        }
        for process in processes {
            do { try write("\(process.pid)", to: "cgroup.procs") } catch  where !Processes.isAlive(process) {}
        }
        try write("1", to: "pids.max")
        return { try write("max", to: "pids.max") }
    }

    private func keepKillingAgent() throws -> Routine {
        try Routine("kill-agent", state: ()) { [self] _ in
            do {
                try signalAgent(SIGKILL)
                _ = try waitForAgent(within: .seconds(20))
                try start()
            } catch { printLine("the agent of \(name) was not killed and started again: \(error)") }
            pause(.milliseconds(Int.random(in: 500...1500)))
        }
    }

    /// Stops the reader and fills the pipe, as the log would do by itself after a while.
    private func stallLog() throws -> () throws -> Void {
        guard let reader = logReader else { throw LabError("\(name) was not prepared for scarcity") }
        Processes.signal(SIGSTOP, reader)
        try until("the reader stands still", within: .seconds(20)) {
            ProcessTable.entry(reader.pid)?.state == "T"
        }
        let pipe = try system("open", logPipe) { open(logPipe, O_WRONLY | O_NONBLOCK | O_CLOEXEC) }
        defer { close(pipe) }
        let page = [UInt8](repeating: UInt8(ascii: " "), count: 4095) + [UInt8(ascii: "\n")]
        while Glibc.write(pipe, page, page.count) > 0 {}
        return { Processes.signal(SIGCONT, reader) }
    }
}
