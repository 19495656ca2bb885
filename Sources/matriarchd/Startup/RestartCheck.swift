import Config
import Glibc
import Platform

/// Predicts whether the agent could be restarted now, with the binary and the settings that are on disk.
/// Every method may block.
struct RestartCheck {
    let running: Configuration
    let asked: AgentArguments

    static let timeout = Duration.seconds(10)

    /// The path of the agent's binary. A package upgrade may have replaced the file since this process
    /// started.
    static var binary: String { ProcessTable.program(getpid())?.path ?? CommandLine.arguments[0] }

    /// The settings on disk, read without rejecting any. The installed binary may know settings that the
    /// running agent does not, so validation is left to that binary.
    var settings: Configuration { Configuration.readLeniently(AgentProgram.sources(asked)) }

    /// Returns the reasons why the installed binary would fail to start, or would not return as the same
    /// cluster member. The binary is run with `--check-config`.
    ///
    /// - Throws: an error if the binary can't be run or does not finish in time.
    func problems() throws -> [String] {
        let (path, deadline) = (Self.binary, Deadline.after(Self.timeout))
        guard Files.exists(path) else { return ["\(path) is missing"] }
        let arguments = Array(CommandLine.arguments.dropFirst()) + ["--check-config"]
        let (exit, _, error) = try ChildProcess.run(
            path, arguments, environment: ChildProcess.ownEnvironment, until: deadline)
        // The binary may have accepted the settings without comparing them with the running ones: its release
        // may lack that check, or it may use another runtime directory. So they are compared here too.
        if exit == .status(0) { return ConfigurationChangeCheck(running: running, next: settings).problems }
        if deadline.isPast { throw Failure("\(path) --check-config did not finish in time") }
        let prefix = "matriarchd: "
        let named = error.split(separator: "\n").filter { $0.hasPrefix(prefix) }
        if named.isEmpty { return ["\(path) --check-config: \(exit): \(error.trimmed)"] }
        return named.map { String($0.dropFirst(prefix.count)) }
    }

    /// Returns the reasons why the installed binary can't replace this process by an exec. These are the
    /// `problems`, and also a change of `runtime_directory`.
    func obstaclesToReplacement() throws -> [String] {
        let lost = running.changes(to: settings).filter { $0.key == "runtime_directory" }
        return try problems() + lost.map(\.description)
    }
}
