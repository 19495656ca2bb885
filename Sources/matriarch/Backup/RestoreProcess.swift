import Config
import Control
import Glibc
import Platform
import Postgres
import Synchronization

/// Manages the process-wide state of `matriarch restore`: the operating system user that the process runs as,
/// and its signal handlers.
struct RestoreProcess {
    private static let isInterrupted = Atomic(false)

    /// Returns whether the restore should continue. The result is false once the process has received SIGINT
    /// (Ctrl-C), SIGTERM or SIGHUP.
    static func isWanted() -> Bool { !isInterrupted.load(ordering: .relaxed) }

    /// Installs handlers for SIGINT, SIGTERM and SIGHUP that only make `isWanted` return false, so that an
    /// interrupted restore can clean up before it exits.
    static func catchSignals() {
        signal(SIGPIPE, SIG_IGN)
        for number in [SIGINT, SIGTERM, SIGHUP] {
            let former = signal(number) { _ in RestoreProcess.isInterrupted.store(true, ordering: .relaxed) }
            // A signal that was being ignored stays ignored. For example, nohup starts the process with
            // SIGHUP ignored.
            if unsafeBitCast(former, to: Int.self) == unsafeBitCast(SIG_IGN, to: Int.self) {
                signal(number, SIG_IGN)
            }
        }
    }

    /// The operating system user who will own the restored files.
    let user: ServiceUser
    private let wasRoot = geteuid() == 0

    /// If the process runs as root, it switches to the user who will own the restored files, but can switch
    /// back in `asOperator`.
    init(_ configuration: Configuration) throws {
        user = try Self.owner(configuration)
        if wasRoot { try user.become(mayReturn: true) }
    }

    /// Returns the user who will own the restored files: the process' own user or, for root, the user who
    /// owns the node's data.
    static func owner(_ configuration: Configuration) throws -> ServiceUser {
        guard geteuid() == 0 else { return ServiceUser((geteuid(), getegid())) }
        guard let owner = ServiceUser(uid: AgentUser(of: configuration).uid), owner.uid != 0 else {
            throw BackupError("Postgres can't run as root: run this command as the user that runs matriarchd")
        }
        return owner
    }

    /// Runs `work` with the permissions of the user who started the command, who may be root.
    func asOperator<Value>(_ work: () throws -> Value) throws -> Value {
        try wasRoot ? user.asRoot(work) : work()
    }
}
