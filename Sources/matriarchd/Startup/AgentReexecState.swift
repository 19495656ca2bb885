import Glibc
import Platform

/// The state that an agent passes to its successor when it re-executes itself, so that health checks on the
/// HTTP port do not fail in between.
///
/// The state is stored in the runtime directory, as a file of `name value` lines. A reader skips the names
/// that it does not know.
struct AgentReexecState {
    /// The command-line argument that asks a `matriarchd` binary whether it can read this state. A binary
    /// that can't must not inherit the listening sockets, because it would then find its HTTP port in use.
    static let question = "--handover-format"
    static let format = "1\n"

    /// The listening sockets of the HTTP port, which stay open across the exec.
    var listeners: [Int32] = []
    /// This standby's last known replication lag, in bytes; nil if it is unknown. Without this value, the
    /// next agent would not know the lag until it hears from the primary.
    var lagBytes: UInt64?
    var receivedLagBytes: UInt64?

    private static func path(_ runtime: String) -> String { runtime + "/handover" }

    /// Runs `program`, and returns whether it supports the format of the handover file.
    static func isSupported(by program: String, until deadline: Deadline) throws -> Bool {
        let answer = try ChildProcess.run(program, [question], until: deadline)
        return answer.exit == .status(0) && answer.output == format
    }

    /// Writes the handover file, and marks the listening sockets to stay open across the coming exec.
    func leave(in runtime: String) throws(SystemError) {
        var lines = ["process \(getpid())"] + listeners.map { "listener \($0)" }
        if let lagBytes { lines.append("lag \(lagBytes)") }
        if let receivedLagBytes { lines.append("received-lag \(receivedLagBytes)") }
        try Files.replaceDurably(Self.path(runtime), Array(lines.joined(separator: "\n").utf8))
        for listener in listeners { _ = fcntl(listener, F_SETFD, 0) }
    }

    /// Reads and removes the handover file that was written for this process. After an ordinary start the
    /// result is empty.
    ///
    /// Call this before opening any socket. Otherwise a new socket could get a descriptor number that an
    /// outdated file lists, and be mistaken for an inherited listener.
    static func take(from runtime: String) -> AgentReexecState {
        guard Files.exists(path(runtime)) else { return AgentReexecState() }
        var lines: [[Substring]] = []
        do {
            let text = try Files.readText(path(runtime), limit: 4096)
            lines = text.split(separator: "\n").map { $0.split(separator: " ") }
            try Files.removeDurably(path(runtime))
        } catch {
            Log.warning(
                "the file in which this node's previous matriarchd process passed on its HTTP "
                    + "sockets and the last known replication lag can't be read or removed: \(error)")
        }
        func numbers(_ name: Substring) -> [UInt64] {
            lines.compactMap { $0.count == 2 && $0[0] == name ? UInt64($0[1]) : nil }
        }
        guard numbers("process") == [UInt64(getpid())] else { return AgentReexecState() }
        let listeners = numbers("listener").compactMap { Int32(exactly: $0) }
            .filter { Sockets.localAddress($0) != nil }
        for listener in listeners { _ = fcntl(listener, F_SETFD, FD_CLOEXEC) }
        return AgentReexecState(
            listeners: listeners, lagBytes: numbers("lag").first,
            receivedLagBytes: numbers("received-lag").first)
    }
}
