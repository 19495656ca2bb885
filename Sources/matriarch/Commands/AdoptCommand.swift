import Control
import Glibc
import Platform

/// `matriarch adopt`: becomes `matriarchd --adopt`, as the owner of the data directory.
struct AdoptCommand {
    let invocation: Invocation

    /// Returns only when that fails.
    func run() -> ExitCode {
        let given = invocation["directory"] ?? ""
        guard let directory = Self.resolved(given) else {
            Transcript.complain("matriarch: \(given): \(SystemError(call: "realpath", code: errno))\n")
            return .refused
        }
        let beside = ProcessTable.program(getpid()).map { Files.directory(of: $0.path) + "/matriarchd" }
        let program = beside.flatMap { Files.exists($0) ? $0 : nil } ?? "/usr/bin/matriarchd"
        var arguments = [program, "--adopt", directory]
        if invocation.has("check") || invocation.has("dry-run") { arguments.append("--check") }
        if invocation.has("stop") { arguments.append("--stop") }
        if invocation.wantsJSON { arguments += ["--log_format", "json"] }
        if let file = invocation.config { arguments += ["--config", file] }
        if geteuid() == 0, let owner = try? Files.owner(of: directory), owner.uid != 0 {
            let user = ["--reuid=\(owner.uid)", "--regid=\(owner.gid)", "--init-groups", "--"]
            arguments = ["/usr/bin/setpriv"] + user + arguments
            // libpq looks for .pgpass there.
            if let home = getpwuid(owner.uid)?.pointee.pw_dir { setenv("HOME", home, 1) }
        }
        // These variables could send the login to another server, or make libpq refuse a standby.
        for name in ["PGHOSTADDR", "PGSERVICE", "PGTARGETSESSIONATTRS"] { unsetenv(name) }
        Transcript.complain("matriarch: \(ChildProcess.become(arguments[0], arguments))\n")
        return .refused
    }

    private static func resolved(_ path: String) -> String? {
        guard let text = realpath(path, nil) else { return nil }
        defer { free(text) }
        return String(cString: text)
    }
}
