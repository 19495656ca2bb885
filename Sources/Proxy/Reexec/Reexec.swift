internal import Glibc
internal import Platform

/// Re-executes the proxy as the program that has replaced it on disk, without closing a session.
final class Reexec {
    /// This argument asks the next program which format of `UpgradeState` it reads.
    static let question = "--legacy-format"

    private unowned let server: ProxyServer
    private let loop: EventLoop
    private let checker: WorkerThread
    /// This is set while a re-exec is being tried.
    private var giveUpAt: Deadline?

    init(of server: ProxyServer, on loop: EventLoop) throws {
        (self.server, self.loop) = (server, loop)
        checker = try WorkerThread(name: "successor", loop: loop, capacity: 1)
    }

    func begin() {
        guard giveUpAt == nil else { return }
        guard let program = ProcessTable.program(getpid())?.path else {
            return Log.warning("the proxy can't find its own binary, so it was not upgraded")
        }
        giveUpAt = BootClock.now() + Limit.reexec
        // A hung disk must not keep directives and clients waiting.
        let wasTaken: Void? = try? checker.submit({ Self.understandsUs(program) }) { [self] isSo in
            if isSo { return attempt(program) }
            Log.warning(
                "the proxy was not upgraded, because the binary on disk can't take over its open "
                    + "sessions. The running version continues until the proxy is restarted"
            )
            giveUpAt = nil
        }
        if wasTaken == nil { giveUpAt = nil }
    }

    private static func understandsUs(_ program: String) -> Bool {
        let until = BootClock.now() + Limit.reexecQuestion
        let answer = try? ChildProcess.run(program, [question], until: until)
        return answer?.exit == .status(0) && answer?.output == "\(UpgradeState.format)\n"
    }

    /// Tries the re-exec, and retries a little later while some session cannot be handed over, such as after
    /// a cancel.
    private func attempt(_ program: String) {
        server.pack { [self] upgradeState in
            if var upgradeState {
                Log.notice(
                    "the proxy is restarting in place to load its new binary, and keeps its sessions",
                    [("sessions", "\(upgradeState.sessions.count)")])
                Log.flush()
                let error = upgradeState.hand(to: program)
                Log.error(
                    "the proxy can't execute its new binary, and continues to run the old binary: \(error)")
                server.unpack(upgradeState)
                giveUpAt = nil
            } else if giveUpAt?.isPast == false {
                loop.after(Limit.reexecRetry) { [self] in attempt(program) }
            } else {
                Log.warning(
                    "the upgrade of the proxy is postponed: some sessions can't be handed to the new binary")
                giveUpAt = nil
                loop.after(Limit.reexecPause) { [self] in begin() }
            }
        }
    }
}
