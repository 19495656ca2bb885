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

    /// Who the restored files belong to.
    let user: (uid: UInt32, gid: UInt32)
    private let wasRoot = geteuid() == 0

    /// Root becomes the owner of the node's data. Programs that it starts can't become root again.
    init(_ configuration: Configuration) throws {
        guard wasRoot else {
            user = (geteuid(), getegid())
            return
        }
        guard let entry = getpwuid(AgentUser(of: configuration).uid)?.pointee, entry.pw_uid != 0 else {
            throw BackupError("Postgres does not run as root: run this as the user that runs matriarchd")
        }
        user = (entry.pw_uid, entry.pw_gid)
        guard initgroups(entry.pw_name, user.gid) == 0, setgid(user.gid) == 0, setreuid(user.uid, 0) == 0,
            seteuid(user.uid) == 0
        else { throw SystemError(call: "setuid", code: errno) }
    }

    /// Does something with the rights of whoever typed the command.
    func asOperator<Value>(_ work: () throws -> Value) throws -> Value {
        if wasRoot, seteuid(0) != 0 { throw SystemError(call: "seteuid", code: errno) }
        let result = Result { try work() }
        if wasRoot, seteuid(user.uid) != 0 { fatalError("matriarch can't give up root's rights") }
        return try result.get()
    }
}
