internal import CLinux
internal import Glibc

/// Reads the machine's processes from /proc. The agent uses this to find and kill Postgres when
/// `matriarch-guard`, the parent process of Postgres, is gone.
///
/// A Postgres process is recognized by its working directory, which is the data directory. The PID in
/// postmaster.pid is not reliable, because another process may have reused it.
public enum ProcessTable {
    public struct Entry: Equatable, Sendable {
        public let pid: Int32
        public let uid: UInt32
        public let parent: Int32
        /// The process's start time, in clock ticks since boot. Together with the PID, it identifies the
        /// process even after PIDs are reused.
        public let startTime: UInt64
        /// The process state from /proc, such as R (running), S (sleeping), D (uninterruptible), Z (zombie)
        /// or T (stopped).
        public let state: Character
        public let command: String

        /// A process's PID and start time, which together identify the process even after PIDs are reused.
        public struct ProcessIdentity: Hashable, Sendable {
            public let pid: Int32
            public let startTime: UInt64
        }

        public var name: ProcessIdentity { ProcessIdentity(pid: pid, startTime: startTime) }

        /// Compares only the PID and the start time, because a process remains the same process when its
        /// state or its parent changes.
        public static func == (one: Entry, other: Entry) -> Bool { one.name == other.name }
    }

    /// The error that `killAll` throws if processes are still alive at the deadline, typically because they
    /// are blocked in the kernel (state D).
    public struct SurvivingProcessesError: Error, CustomStringConvertible {
        public let directory: String
        public let processes: [Entry]
        public var description: String {
            let list = processes.map { "\($0.pid) (\($0.command), state \($0.state), uid \($0.uid))" }
            return "processes in \(directory) cannot be terminated: \(list.joined(separator: ", "))"
        }
    }

    /// Returns the process with the given PID, or nil if there is none.
    public static func entry(_ pid: Int32) -> Entry? {
        guard let line = ProcStatLine(pid), let owner = try? Files.owner(of: "/proc/\(pid)"),
            let state = line[.state].first, let parent = Int32(line[.parent]),
            let start = UInt64(line[.startTime])
        else { return nil }
        return Entry(
            pid: pid, uid: owner.uid, parent: parent, startTime: start, state: state, command: line.command)
    }

    /// The parsed content of /proc/PID/stat, which has the form "pid (command) state ppid …". The line is
    /// split as bytes for speed, because every process on the machine may be read while clients are waiting.
    private struct ProcStatLine {
        /// The fields that are used, with their numbers from proc_pid_stat(5).
        enum Field: Int { case state = 3, parent = 4, startTime = 22 }

        let command: String
        private let fields: [ArraySlice<UInt8>]

        init?(_ pid: Int32) {
            // The command name may itself contain spaces and parentheses, so it extends to the last closing
            // parenthesis.
            guard let bytes = try? Files.readAll("/proc/\(pid)/stat", limit: 4096),
                let open = bytes.firstIndex(of: UInt8(ascii: "(")),
                let close = bytes.lastIndex(of: UInt8(ascii: ")")), open < close
            else { return nil }
            command = String(decoding: bytes[(open + 1)..<close], as: UTF8.self)
            fields = bytes[(close + 1)...].split(separator: UInt8(ascii: " "))
        }

        /// The text of a field, or an empty string if the line has too few fields.
        subscript(field: Field) -> String {
            let index = field.rawValue - Field.state.rawValue
            return index < fields.count ? String(decoding: fields[index], as: UTF8.self) : ""
        }
    }

    /// Returns the path of a process's executable, and whether that file was replaced or deleted after the
    /// process started. Returns nil if the process cannot be inspected.
    public static func program(_ pid: Int32) -> (path: String, isReplaced: Bool)? {
        guard let path = Files.target(of: "/proc/\(pid)/exe") else { return nil }
        let gone = " (deleted)"
        return path.hasSuffix(gone) ? (String(path.dropLast(gone.count)), true) : (path, false)
    }

    /// Returns the names of the shared libraries that were replaced or deleted on disk after the process
    /// loaded them. The result is empty if the process cannot be inspected.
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

    /// Returns whether a process uses an executable or a shared library that has since been replaced on disk.
    public static func isOutdated(_ pid: Int32) -> Bool {
        program(pid)?.isReplaced == true || !replacedLibraries(pid).isEmpty
    }

    /// Returns a process's command-line arguments, starting with the program's name. Returns nil if the
    /// process cannot be inspected.
    public static func arguments(_ pid: Int32) -> [String]? {
        guard let bytes = try? Files.readAll("/proc/\(pid)/cmdline", limit: 1 << 20), !bytes.isEmpty else {
            return nil
        }
        return bytes.dropLast().split(separator: 0, omittingEmptySubsequences: false).map {
            String(decoding: $0, as: UTF8.self)
        }
    }

    /// Returns all processes whose working directory is `directory`, excluding zombies.
    ///
    /// An unprivileged caller finds only processes of its own user, because Linux hides the working
    /// directories of other users' processes.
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

    /// Kills every process of user `uid` whose working directory is `directory`, and returns when none
    /// remains. For a data directory, a normal return proves that Postgres is dead.
    ///
    /// All processes get SIGSTOP before SIGKILL, so that none can commit or fork while the others are being
    /// killed. The scan is repeated until it finds no process. The calling process must not have `directory`
    /// as its own working directory.
    ///
    /// - Returns: The number of processes that were signalled.
    /// - Throws: `SurvivingProcessesError` if processes remain at the deadline. The caller must then assume
    ///   that Postgres is still alive.
    @discardableResult
    public static func killAll(inDirectory directory: String, uid: UInt32, until deadline: Deadline) throws
        -> Int
    {
        var signalled: Set<Int32> = []
        while true {
            let alive = try processes(inDirectory: directory).filter { $0.pid != getpid() }
            let ours = alive.filter { $0.uid == uid }
            if ours.isEmpty { return signalled.count }
            if deadline.isPast { throw SurvivingProcessesError(directory: directory, processes: ours) }
            for signal in [SIGSTOP, SIGKILL] {
                for entry in ours { try ProcessHandle(entry)?.signal(signal) }
            }
            signalled.formUnion(ours.map(\.pid))
            usleep(1000)
        }
    }
}

extension ProcessTable {
    /// Returns the number that follows the word `name` in the process's `file` in /proc, or nil if it can't
    /// be read.
    public static func counter(_ name: Substring, in file: String, of pid: Int32) -> UInt64? {
        let words = (try? Files.readText("/proc/\(pid)/\(file)"))?.split(whereSeparator: \.isWhitespace)
        return words?.drop { $0 != name }.dropFirst().first.flatMap { UInt64($0) }
    }
}
