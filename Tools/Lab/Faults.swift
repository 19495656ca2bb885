internal import FoundationEssentials
internal import Glibc
public import Platform

/// What can happen to a node.
extension ClusterNode {
    /// The programs of a node, told apart by what they run.
    public enum Part: String, Sendable {
        case agent = "matriarchd"
        case guardian = "matriarch-guard"
        case relay = "matriarch-proxy"
        case postmaster = "postgres"
    }

    /// Every living process of this node.
    public var processes: [Processes.Entry] { Processes.belonging(to: marks) }

    /// The process that is this part; of Postgres the parent of the others.
    public func process(_ part: Part) throws -> Processes.Entry {
        guard let found = Processes.head(of: marks, running: part.rawValue) else {
            throw LabError("\(name) has no \(part.rawValue) running:\n\(logTail())")
        }
        return found
    }

    /// The child of the postmaster that has this in its title.
    public func postgresProcess(_ title: String) -> Processes.Entry? {
        let children = (try? process(.postmaster)).flatMap { try? ProcessTable.children(of: $0.pid) }
        return children?.first { ProcessTable.title(of: $0.pid).contains(title) }
    }

    /// Signals one part; returns the process that got it.
    @discardableResult
    public func signal(_ number: Int32, _ part: Part) throws -> Processes.Entry {
        let process = try process(part)
        Processes.signal(number, process)
        return process
    }

    /// SIGKILL to one part, gone when this returns.
    @discardableResult
    public func kill(_ part: Part) throws -> Processes.Entry {
        let process = try signal(SIGKILL, part)
        let deadline = Moment.current + .seconds(20)
        while Processes.isAlive(process) {
            if .current > deadline { throw LabError("\(name)'s \(part.rawValue) outlives SIGKILL") }
            pause(.milliseconds(1))
        }
        // Its other threads may still be ending; only its parent, this process, can tell.
        if part == .agent { _ = try waitForAgent(within: .seconds(10)) }
        return process
    }

    /// SIGSTOP or SIGCONT to everything, as a paused virtual machine.
    public func signalEverything(_ number: Int32) { processes.forEach { Processes.signal(number, $0) } }

    /// SIGSTOP to everything, also to what is forked meanwhile. A write that is in the kernel may still end.
    public func haltEverything() throws {
        var halted: Set<Int32> = []
        try until("nothing runs on \(name)", within: .seconds(20)) {
            let all = processes
            all.forEach { Processes.signal(SIGSTOP, $0) }
            // The parent in a vfork stays in "D" while its child is stopped.
            defer { halted = Set(all.filter { ["T", "D"].contains($0.state) }.map(\.pid)) }
            return all.allSatisfy { halted.contains($0.pid) }
        }
    }

    /// All of the machine at once: cables first, so that nobody hears a process die, then every process; what
    /// a reboot forgets is forgotten. Loopback addresses have no cable: there, peers see connections reset.
    public func losePower() throws {
        try cut(.powerless)
        try Processes.killAll(marks)
        let manager = FileManager.default
        for entry in try manager.contentsOfDirectory(atPath: runtimeDirectory) {
            try manager.removeItem(atPath: "\(runtimeDirectory)/\(entry)")
        }
    }

    /// Power and cables are back, the agent starts.
    public func returnPower() throws {
        try heal()
        try start()
    }

    /// Cuts this node's cable as described; without namespaces there is none, and only `losePower` may ask.
    public func cut(_ what: Network.Cut) throws {
        guard let network = installation.network, let port = place.port else {
            if what == .powerless { return }
            throw noCable
        }
        try network.cut(port, what)
    }

    /// What `other` sends no longer arrives here; all else does. `heal` ends it.
    public func cut(from other: ClusterNode) throws {
        guard let network = installation.network, let port = place.port, let source = other.place.port else {
            throw noCable
        }
        try network.cut(from: source, to: port)
    }

    /// Counts from now on the bytes that come here from `others`, headers and all; `heal` ends it.
    public func countTraffic(from others: [ClusterNode]) throws {
        guard let network = installation.network, let port = place.port else { throw noCable }
        try network.count(from: others.compactMap(\.place.port), to: port)
    }

    public func countedTraffic() throws -> Int {
        guard let network = installation.network, let port = place.port else { throw noCable }
        return try network.counted(at: port)
    }

    private var noCable: LabError {
        LabError("nodes on loopback addresses have no cable: network namespaces need root")
    }

    public func heal() throws {
        guard let network = installation.network, let port = place.port else { return }
        try network.heal(port)
    }

    /// Removes the files in /dev/shm that this node's Postgres uses, as logind does when its user logs out.
    ///
    /// - Returns: how many there were.
    @discardableResult
    public func removeSharedMemory() throws -> Int {
        var memory = SharedMemory()
        memory.note(processes)
        let files = memory.left.files
        if files.isEmpty { throw LabError("\(name) has no shared memory in /dev/shm") }
        // One of a parallel query may have gone by itself meanwhile.
        return files.count { unlink($0) == 0 }
    }

    /// Takes all data and all memory of ever having been a member away.
    public func eraseEverything() throws {
        let manager = FileManager.default
        let all = [dataDirectory, stateDirectory, runtimeDirectory, ownVolume]
        for path in all where manager.fileExists(atPath: path) {
            try manager.removeItem(atPath: path)
        }
        try prepare()
    }
}

extension [ClusterNode] {
    /// All of these machines in one instant. Cutting and killing one can outlast a lease on a busy host, and
    /// the others would fail over meanwhile, so every process is halted first.
    public func losePower() throws {
        for process in flatMap(\.processes) { Processes.signal(SIGSTOP, process) }
        for node in self { try node.losePower() }
    }
}
