import Config
import Control
import Glibc
import Platform
import Postgres
import Synchronization

/// What `matriarch restore` changes about its own process: the user that it works as, and its signals.
struct RestoreProcess {
    private static let isInterrupted = Atomic(false)

    /// False after Ctrl-C, SIGTERM or SIGHUP.
    static func isWanted() -> Bool { !isInterrupted.load(ordering: .relaxed) }

    /// From now on signals only change `isWanted`, so that the command can tidy up.
    static func catchSignals() {
        signal(SIGPIPE, SIG_IGN)
        for number in [SIGINT, SIGTERM, SIGHUP] {
            let former = signal(number) { _ in RestoreProcess.isInterrupted.store(true, ordering: .relaxed) }
            // nohup has SIGHUP ignored.
            if unsafeBitCast(former, to: Int.self) == unsafeBitCast(SIG_IGN, to: Int.self) {
                signal(number, SIG_IGN)
            }
        }
    }

    /// The owner of the restored files.
    let user: ServiceUser
    private let wasRoot = geteuid() == 0

    /// Root becomes the owner of the node's data.
    init(_ configuration: Configuration) throws {
        guard wasRoot else {
            user = ServiceUser((geteuid(), getegid()))
            return
        }
        guard let owner = ServiceUser(uid: AgentUser(of: configuration).uid), owner.uid != 0 else {
            throw BackupError("Postgres can't run as root: run this command as the user that runs matriarchd")
        }
        user = owner
        try user.become(mayReturn: true)
    }

    /// Does something with the rights of whoever typed the command.
    func asOperator<Value>(_ work: () throws -> Value) throws -> Value {
        try wasRoot ? user.asRoot(work) : work()
    }
}
