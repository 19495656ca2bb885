internal import CLinux
internal import Glibc

/// A reference to one specific process, held as a pidfd. A signal sent through the handle can never reach
/// another process that has reused the PID.
public final class ProcessHandle {
    public let pid: Int32
    private let pidfd: Int32

    /// Opens a handle to a process that was found in the process table. Returns nil if that process no longer
    /// exists.
    ///
    /// - Parameter expected: The process's entry. If the process that has this PID now has a different start
    ///   time, the expected process has exited.
    public init?(_ expected: ProcessTable.Entry) throws(SystemError) {
        pid = expected.pid
        let fd = clinux_pidfd_open(expected.pid)
        if fd < 0, errno == ESRCH { return nil }
        pidfd = try system("pidfd_open", "process \(expected.pid)") { fd }
        // Check the start time only after opening the pidfd. If the start time still matches, the pidfd is
        // certain to refer to the expected process.
        if ProcessTable.entry(pid)?.startTime != expected.startTime { return nil }
    }

    deinit { close(pidfd) }

    /// Sends a signal to the process. Does nothing if the process has already exited.
    public func signal(_ number: Int32) throws(SystemError) {
        do {
            try system("pidfd_send_signal", "process \(pid)") { clinux_pidfd_send_signal(pidfd, number) }
        } catch {
            if error.code != ESRCH { throw error }
        }
    }

    /// Whether the process has exited. A zombie counts as exited.
    public var hasEnded: Bool { waitUntilGone(until: .zero) }

    /// Waits for the process to exit. A zombie counts as exited.
    ///
    /// - Returns: False if the process is still running at the deadline.
    public func waitUntilGone(until deadline: Deadline) -> Bool {
        while true {
            let left = deadline.pollTimeout
            var wait = pollfd(fd: pidfd, events: Int16(POLLIN), revents: 0)
            if poll(&wait, 1, Int32(clamping: left)) > 0 { return true }
            if deadline.isPast { return false }
        }
    }
}

extension ProcessTable {
    /// Returns the child processes of `parent`, excluding zombies.
    public static func children(of parent: Int32) throws(SystemError) -> [Entry] {
        try children(of: parent) { _ in true }
    }

    /// Returns the child processes of `parent` that have the same working directory as `parent`. This is much
    /// faster than `children(of:)`, because reading a process's working directory costs far less than reading
    /// its parent PID.
    ///
    /// The directories are compared by path and not with `stat`, because an unrelated process may have its
    /// working directory on a hung mount.
    public static func children(besideTheirParent parent: Int32) throws(SystemError) -> [Entry] {
        func directory(of pid: Int32) -> String? { Files.target(of: "/proc/\(pid)/cwd") }
        guard let home = directory(of: parent) else { return try children(of: parent) }
        let found = try children(of: parent) { directory(of: $0) == home }
        // If the directory was renamed during the scan, children may have been missed, so fall back to the
        // full scan.
        return directory(of: parent) == home ? found : try children(of: parent)
    }

    private static func children(of parent: Int32, among isCandidate: (Int32) -> Bool) throws(SystemError)
        -> [Entry]
    {
        var found: [Entry] = []
        for name in try Files.list("/proc") {
            guard let pid = Int32(name), isCandidate(pid), let entry = entry(pid) else { continue }
            if entry.parent == parent, entry.state != "Z" { found.append(entry) }
        }
        return found
    }

    /// Returns a process's command line as one string, or an empty string if the process no longer exists.
    /// Postgres processes show their role in this title.
    public static func title(of pid: Int32) -> String {
        guard let bytes = try? Files.readAll("/proc/\(pid)/cmdline", limit: 1 << 20) else { return "" }
        let words = bytes.split(separator: 0).map { String(decoding: $0, as: UTF8.self) }
        return words.joined(separator: " ")
    }

    /// Returns whether `directory` is the current working directory of the process `pid`.
    public static func isIn(_ directory: String, _ pid: Int32) -> Bool {
        Files.isSame(directory, "/proc/\(pid)/cwd")
    }
}
