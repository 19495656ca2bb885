import Glibc
import Platform

/// What an agent leaves for the program that it becomes, so that the checks on the HTTP port do not flap.
///
/// It is a file of `name value` lines in the runtime directory. A reader skips the names that it does not
/// know.
struct Handover {
    /// This argument asks a program whether it takes a handover. One that does not would find its port taken.
    static let question = "--handover-format"
    static let format = "1\n"

    /// The listening sockets of the HTTP port, which stay open across the exec.
    var listeners: [Int32] = []
    /// A standby's last known lag. The next agent knows it again only when it has heard the primary.
    var lagBytes: UInt64?
    var receivedLagBytes: UInt64?

    private static func path(_ runtime: String) -> String { runtime + "/handover" }

    static func isTaken(by program: String, until deadline: Deadline) throws -> Bool {
        let answer = try ChildProcess.run(program, [question], until: deadline)
        return answer.exit == .status(0) && answer.output == format
    }

    /// Leaves the handover for the next program of this process.
    func leave(in runtime: String) throws(SystemError) {
        var lines = ["process \(getpid())"] + listeners.map { "listener \($0)" }
        if let lagBytes { lines.append("lag \(lagBytes)") }
        if let receivedLagBytes { lines.append("received-lag \(receivedLagBytes)") }
        try Files.replaceDurably(Self.path(runtime), Array(lines.joined(separator: "\n").utf8))
        for listener in listeners { _ = fcntl(listener, F_SETFD, 0) }
    }

    /// Takes what was left for this process; empty after an ordinary start. It must be called before any
    /// socket is opened, which might get a number that an outdated file names.
    static func take(from runtime: String) -> Handover {
        guard Files.exists(path(runtime)) else { return Handover() }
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
        guard numbers("process") == [UInt64(getpid())] else { return Handover() }
        let listeners = numbers("listener").compactMap { Int32(exactly: $0) }
            .filter { Sockets.localAddress($0) != nil }
        for listener in listeners { _ = fcntl(listener, F_SETFD, FD_CLOEXEC) }
        return Handover(
            listeners: listeners, lagBytes: numbers("lag").first,
            receivedLagBytes: numbers("received-lag").first)
    }
}
