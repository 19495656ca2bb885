internal import Glibc
internal import Platform

/// Upgrades the running proxy by executing the binary that has replaced it on disk, without closing any
/// client session.
final class Reexec {
    /// The command-line argument that makes a proxy binary print which format of `UpgradeState` it can read.
    static let question = "--legacy-format"

    private unowned let server: ProxyServer
    private let loop: EventLoop
    private let checker: WorkerThread
    /// The deadline of the current attempt to re-execute, or nil if no attempt is in progress.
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
        giveUpAt = BootClock.now() + ProxyLimits.reexec
        // Run the new binary's format check on another thread, so that a hung disk cannot block the event
        // loop that serves the agent and the clients.
        let wasTaken: Void? = try? checker.submit({ Self.canReadUpgradeState(program) }) { [self] isSo in
            if isSo { return attempt(program) }
            Log.warning(
                "the proxy was not upgraded, because the binary on disk can't take over its open "
                    + "sessions. The running version continues until the proxy is restarted"
            )
            giveUpAt = nil
        }
        if wasTaken == nil { giveUpAt = nil }
    }

    private static func canReadUpgradeState(_ program: String) -> Bool {
        let until = BootClock.now() + ProxyLimits.reexecQuestion
        let answer = try? ChildProcess.run(program, [question], until: until)
        return answer?.exit == .status(0) && answer?.output == "\(UpgradeState.format)\n"
    }

    /// Tries to execute `program`. If a session cannot be handed over at the moment, for example just after a
    /// cancel request, the attempt is repeated a little later.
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
                loop.after(ProxyLimits.reexecRetry) { [self] in attempt(program) }
            } else {
                Log.warning(
                    "the upgrade of the proxy is postponed: some sessions can't be handed to the new binary")
                giveUpAt = nil
                loop.after(ProxyLimits.reexecPause) { [self] in begin() }
            }
        }
    }
}
