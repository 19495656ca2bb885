internal import FoundationEssentials
internal import Glibc
public import Platform

/// Finds and signals processes by what they are (namespace, directory, ancestry), never by name.
public enum Processes {
    public typealias Entry = ProcessTable.Entry

    /// What makes a process part of one node.
    public struct Marks: Sendable {
        /// Working directory, arguments or marker variable name a path below it.
        public var directory: String
        /// The inodes of network namespaces whose every process counts.
        public var networkNamespaces: [UInt64]

        public init(directory: String, networkNamespaces: [UInt64] = []) {
            self.directory = directory
            self.networkNamespaces = networkNamespaces
        }
    }

    /// Given to every program of a node, so that what it starts is known as its own.
    public static let marker = "HERD_LABORATORY_NODE"

    /// Every living process of a node, descendants included, this process never.
    public static func belonging(to marks: Marks) -> [Entry] {
        let names = (try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? []
        let everyone = names.compactMap { Int32($0) }.sorted().filter { $0 != getpid() }
            .compactMap(ProcessTable.entry).filter { $0.state != "Z" }
        var chosen = Set(everyone.map(\.pid).filter { matches($0, marks) })
        var grown = true
        while grown {
            let children = everyone.map { ($0.pid, $0.parent) }
                .filter { chosen.contains($0.1) && !chosen.contains($0.0) }
            chosen.formUnion(children.map(\.0))
            grown = !children.isEmpty
        }
        return everyone.filter { chosen.contains($0.pid) }
    }

    /// The process of a node that runs this program and is no child of another such: of Postgres the
    /// postmaster.
    static func head(of marks: Marks, running program: String) -> Entry? {
        let those = belonging(to: marks).filter { executable($0.pid).hasSuffix("/" + program) }
        let parents = Set(those.map(\.pid))
        // A trial server of the agent is a postmaster too.
        return those.first { !parents.contains($0.parent) && !isTrialServer($0) && !isTLSRelay($0) }
    }

    private static func isTLSRelay(_ process: Entry) -> Bool {
        readText("/proc/\(process.pid)/comm") == "matriarch-tls\n"
    }

    private static func isTrialServer(_ process: Entry) -> Bool {
        let words = ProcessTable.arguments(process.pid) ?? []
        return words.isEmpty || words.contains { $0.contains("/trial.") || ["--version", "-C"].contains($0) }
    }

    /// Whether that very process is still there (dead ones that nobody has reaped are not).
    public static func isAlive(_ process: Entry) -> Bool {
        guard let now = ProcessTable.entry(process.pid) else { return false }
        return now.startTime == process.startTime && now.state != "Z"
    }

    /// Signals a process that was seen before, unless it has ended since.
    public static func signal(_ number: Int32, _ process: Entry) {
        if isAlive(process) { kill(process.pid, number) }
    }

    /// SIGKILLs everything that belongs to the node until nothing does; its shared memory goes too.
    ///
    /// - Throws: when something outlives the limit (a process in an uninterruptible wait).
    public static func killAll(_ marks: Marks, within limit: Duration = .seconds(20)) throws {
        let deadline = Moment.current + limit
        var memory = SharedMemory()
        while true {
            // One that is ending has no environment any more, by which it was known, but still its memory.
            let left = belonging(to: marks) + memory.users.filter(isAlive)
            if left.isEmpty {
                // First: only a postmaster's own segment tells of those that nobody had mapped.
                try AbandonedMemory.remove(below: marks.directory, alsoOf: memory.users.map(\.pid))
                return memory.remove()
            }
            memory.note(left)
            if .current > deadline {
                throw LabError("processes of \(marks.directory) outlive SIGKILL: \(left.map(describe))")
            }
            // None may see another end and start it again.
            left.forEach { signal(SIGSTOP, $0) }
            left.forEach { signal(SIGKILL, $0) }
            pause(.milliseconds(5))
        }
    }

    public static func arguments(_ pid: Int32) -> [String] {
        (readText("/proc/\(pid)/cmdline") ?? "").split(separator: "\0").map(String.init)
    }

    static func describe(_ process: Entry) -> String {
        "\(process.pid) [\(process.state)] \(arguments(process.pid).joined(separator: " "))"
    }

    private static func matches(_ pid: Int32, _ marks: Marks) -> Bool {
        if !marks.networkNamespaces.isEmpty, let inode = inode("/proc/\(pid)/ns/net"),
            marks.networkNamespaces.contains(inode)
        {
            return true
        }
        let below = marks.directory + "/"
        if (link("/proc/\(pid)/cwd") + "/").hasPrefix(below) { return true }
        if hasVariable(pid, beginning: "\(marker)=\(below)") { return true }
        // Our own programs carry the node's paths in their arguments; anybody's editor may do so too.
        let executable = link("/proc/\(pid)/exe")
        return executable.hasPrefix(Claim.prefix) && arguments(pid).contains { $0.contains(below) }
    }

    /// Compares bytes, since it is asked of all processes of the machine.
    private static func hasVariable(_ pid: Int32, beginning prefix: String) -> Bool {
        let variables = readText("/proc/\(pid)/environ") ?? ""
        return variables.withCString { first in
            let end = first + variables.utf8.count
            var variable = first
            while variable < end, strncmp(variable, prefix, prefix.utf8.count) != 0 {
                variable += strlen(variable) + 1
            }
            return variable < end
        }
    }

    /// The program that a process runs, as a path, also when that file has been replaced since.
    static func executable(_ pid: Int32) -> String {
        let (path, mark) = (link("/proc/\(pid)/exe"), " (deleted)")
        return path.hasSuffix(mark) ? String(path.dropLast(mark.count)) : path
    }

    private static func link(_ path: String) -> String {
        (try? FileManager.default.destinationOfSymbolicLink(atPath: path)) ?? ""
    }

    static func inode(_ path: String) -> UInt64? {
        var status = stat()
        return stat(path, &status) == 0 ? UInt64(status.st_ino) : nil
    }
}
