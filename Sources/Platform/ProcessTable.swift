internal import CLinux
internal import Glibc

/// The machine's processes as /proc shows them: our own way to find and end a Postgres when the guard is
/// gone.
///
/// A process of Postgres is known by its working directory, the data directory, which a number read from
/// postmaster.pid cannot prove.
public enum ProcessTable {
    public struct Entry: Equatable, Sendable {
        public let pid: Int32
        public let uid: UInt32
        public let parent: Int32
        /// Clock ticks since boot; with the pid it names a process for ever.
        public let startTime: UInt64
        /// The state letter: R, S, D (uninterruptible), Z (dead, not yet waited for), T…
        public let state: Character
        public let command: String

        /// What names the process for ever.
        public struct Name: Hashable, Sendable {
            public let pid: Int32
            public let startTime: UInt64
        }

        public var name: Name { Name(pid: pid, startTime: startTime) }

        /// A process stays the same when it wakes up, or gets another parent.
        public static func == (one: Entry, other: Entry) -> Bool { one.name == other.name }
    }

    /// Processes survive `killAll`: they sit in the kernel (state D) or are not ours to end.
    public struct Survivors: Error, CustomStringConvertible {
        public let directory: String
        public let processes: [Entry]
        public var description: String {
            let list = processes.map { "\($0.pid) (\($0.command), state \($0.state), uid \($0.uid))" }
            return "processes in \(directory) cannot be terminated: \(list.joined(separator: ", "))"
        }
    }

    /// One process; nil when there is none of that number.
    public static func entry(_ pid: Int32) -> Entry? {
        guard let line = StatusLine(pid), let owner = try? Files.owner(of: "/proc/\(pid)"),
            let state = line[.state].first, let parent = Int32(line[.parent]),
            let start = UInt64(line[.startTime])
        else { return nil }
        return Entry(
            pid: pid, uid: owner.uid, parent: parent, startTime: start, state: state, command: line.command)
    }

    /// "pid (command) state ppid …", taken apart as bytes: all of a machine are read while clients wait.
    private struct StatusLine {
        /// Numbered as in proc_pid_stat(5).
        enum Field: Int { case state = 3, parent = 4, startTime = 22 }

        let command: String
        private let fields: [ArraySlice<UInt8>]

        init?(_ pid: Int32) {
            // The command may hold blanks and parentheses, so it ends at the last one.
            guard let bytes = try? Files.readAll("/proc/\(pid)/stat", limit: 4096),
                let open = bytes.firstIndex(of: UInt8(ascii: "(")),
                let close = bytes.lastIndex(of: UInt8(ascii: ")")), open < close
            else { return nil }
            command = String(decoding: bytes[(open + 1)..<close], as: UTF8.self)
            fields = bytes[(close + 1)...].split(separator: UInt8(ascii: " "))
        }

        /// Empty when the line ends before.
        subscript(field: Field) -> String {
            let index = field.rawValue - Field.state.rawValue
            return index < fields.count ? String(decoding: fields[index], as: UTF8.self) : ""
        }
    }

    /// The file that a process runs, and whether another has taken its place on the disk since; nil when it
    /// can't be seen.
    public static func program(_ pid: Int32) -> (path: String, isReplaced: Bool)? {
        guard let path = Files.target(of: "/proc/\(pid)/exe") else { return nil }
        let gone = " (deleted)"
        return path.hasSuffix(gone) ? (String(path.dropLast(gone.count)), true) : (path, false)
    }

    /// The names of the shared libraries that a process has loaded, and that were replaced or removed since.
    /// Empty when the process can't be seen.
    public static func replacedLibraries(_ pid: Int32) -> [String] {
        let maps = (try? Files.readAll("/proc/\(pid)/maps", limit: 1 << 24)) ?? []
        let gone = Array(" (deleted)".utf8)
        let names = maps.split(separator: UInt8(ascii: "\n")).compactMap { line -> String? in
            guard line.suffix(gone.count).elementsEqual(gone),
                let slash = line.lastIndex(of: UInt8(ascii: "/"))
            else { return nil }
            return String(decoding: line[(slash + 1)...].dropLast(gone.count), as: UTF8.self)
        }
        return Set(names).filter { $0.split(separator: ".").dropFirst().contains("so") }.sorted()
    }

    /// Whether a process runs a program or a library that was replaced on the disk.
    public static func isOutdated(_ pid: Int32) -> Bool {
        program(pid)?.isReplaced == true || !replacedLibraries(pid).isEmpty
    }

    /// With which words a process was started, its own name first; nil when that can't be seen.
    public static func arguments(_ pid: Int32) -> [String]? {
        guard let bytes = try? Files.readAll("/proc/\(pid)/cmdline", limit: 1 << 20), !bytes.isEmpty else {
            return nil
        }
        return bytes.dropLast().split(separator: 0, omittingEmptySubsequences: false).map {
            String(decoding: $0, as: UTF8.self)
        }
    }

    /// All living processes whose working directory is `directory`; the dead that nobody has waited for are
    /// left out.
    ///
    /// Others' working directories are hidden from an ordinary user: it sees its own processes only.
    public static func processes(inDirectory directory: String) throws(SystemError) -> [Entry] {
        var wanted = stat()
        try system("stat", directory) { stat(directory, &wanted) }
        var found: [Entry] = []
        for name in try Files.list("/proc") {
            guard let pid = Int32(name) else { continue }
            var working = stat()
            guard stat("/proc/\(pid)/cwd", &working) == 0 else { continue }
            guard working.st_dev == wanted.st_dev, working.st_ino == wanted.st_ino else { continue }
            if let entry = entry(pid), entry.state != "Z" { found.append(entry) }
        }
        return found
    }

    /// Ends every process of user `uid` in `directory` and returns when none is left: the proof that Postgres
    /// is dead.
    ///
    /// All are stopped first, so that none commits or forks while the others are ended. Looks again until a
    /// whole pass finds nothing. Must not be called by a process that has this working directory itself.
    ///
    /// - Returns: how many were signalled.
    /// - Throws: `Survivors` when some are left at the deadline; Postgres must then be taken for alive.
    @discardableResult
    public static func killAll(inDirectory directory: String, uid: UInt32, until deadline: Deadline) throws
        -> Int
    {
        var signalled: Set<Int32> = []
        while true {
            let alive = try processes(inDirectory: directory).filter { $0.pid != getpid() }
            let ours = alive.filter { $0.uid == uid }
            if ours.isEmpty { return signalled.count }
            if deadline.isPast { throw Survivors(directory: directory, processes: ours) }
            for signal in [SIGSTOP, SIGKILL] {
                for entry in ours { try ProcessHandle(entry)?.signal(signal) }
            }
            signalled.formUnion(ours.map(\.pid))
            usleep(1000)
        }
    }
}
