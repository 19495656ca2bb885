import Config
import Glibc
import Platform

/// The agent that would start now: the binary on disk, with the settings on disk. Each method may wait.
struct NextStart {
    let running: Configuration
    let asked: AgentArguments

    static let timeout = Duration.seconds(10)

    /// The path of the binary, where a package may have put another file than this process came from.
    static var binary: String { ProcessTable.program(getpid())?.path ?? CommandLine.arguments[0] }

    /// That binary may know settings that this one does not, so it is left to judge them.
    var settings: Configuration { Configuration.readLeniently(Program.sources(asked)) }

    /// Why it would not start, or not as this member.
    ///
    /// - Throws: when the binary gives no verdict.
    func problems() throws -> [String] {
        let (path, deadline) = (Self.binary, Deadline.after(Self.timeout))
        guard Files.exists(path) else { return ["\(path) is missing"] }
        let arguments = Array(CommandLine.arguments.dropFirst()) + ["--check-config"]
        let (exit, _, error) = try ChildProcess.run(path, arguments, until: deadline)
        // The binary may be of a release that does not compare, or may look in another runtime directory.
        if exit == .status(0) { return ChangeCheck(running: running, next: settings).problems }
        if deadline.isPast { throw Failure("\(path) --check-config did not finish in time") }
        let prefix = "matriarchd: "
        let named = error.split(separator: "\n").filter { $0.hasPrefix(prefix) }
        if named.isEmpty { return ["\(path) --check-config: \(exit): \(error.trimmed)"] }
        return named.map { String($0.dropFirst(prefix.count)) }
    }

    /// Why it can't take this process over either.
    func obstaclesToReplacement() throws -> [String] {
        let lost = running.changes(to: settings).filter { $0.key == "runtime_directory" }
        return try problems() + lost.map(\.description)
    }
}
