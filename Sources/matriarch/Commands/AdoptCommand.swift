import Control
import Glibc
import Platform

/// Implements `matriarch adopt`, which puts an existing data directory under Matriarch's control. The command
/// replaces this process with `matriarchd --adopt`, which runs as the owner of the data directory.
struct AdoptCommand {
    let invocation: Invocation

    /// Executes `matriarchd --adopt` in place of this process. The function returns only if that fails.
    func run() -> ExitCode {
        let given = invocation[.directory] ?? ""
        guard let directory = Self.resolved(given) else {
            return fail(.refused, "\(given): \(SystemError(call: "realpath", code: errno))")
        }
        var arguments = [LocalMachine.agentProgram, "--adopt", directory]
        if invocation.has(.check) || invocation.has(.dryRun) { arguments.append("--check") }
        if invocation.has(.stop) { arguments.append("--stop") }
        if invocation.wantsJSON { arguments += ["--log_format", "json"] }
        if let file = invocation.config { arguments += ["--config", file] }
        if geteuid() == 0, let owner = try? Files.owner(of: directory), owner.uid != 0 {
            arguments = ServiceUser(owner).running(arguments)
            ServiceUser(owner).exportHome()
        }
        // These libpq variables could make matriarchd connect to a different server, or make libpq refuse to
        // connect to a standby.
        for name in ["PGHOSTADDR", "PGSERVICE", "PGTARGETSESSIONATTRS"] { unsetenv(name) }
        return fail(.refused, "\(ChildProcess.replaceProcessImage(arguments[0], arguments))")
    }

    private static func resolved(_ path: String) -> String? {
        guard let text = realpath(path, nil) else { return nil }
        defer { free(text) }
        return String(cString: text)
    }
}
