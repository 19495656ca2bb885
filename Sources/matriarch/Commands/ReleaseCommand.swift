import Config
import Control
import Glibc
import Platform
import Supervision

/// Implements `matriarch release`, which dissolves the cluster and leaves plain Postgres data directories
/// that run without Matriarch. The command asks the agents to release all members, and waits until this node
/// is converted. If no agent is running, the command converts only this node, by running `matriarchd
/// --release` as the owner of the state directory.
struct ReleaseCommand: Subcommand {
    let conversation: AgentClient
    let configuration: Configuration

    /// The extra time that the command gives the agents to stop, in addition to the setting `stop_timeout`.
    private static let margin = Duration.seconds(60)
    private static let pollInterval = Duration.milliseconds(100)
    /// The interval between retries of the request to the agent. It is longer than `pollInterval`, because
    /// the agent records an event for each request that it refuses.
    private static let askInterval = Duration.milliseconds(500)
    /// How long the command retries while the agent replies with `tryAgain`. If the Raft leader has just
    /// exited because of a release, the local agent also exits within this time.
    private static let exitTimeout = Duration.seconds(3)

    /// The exit code and output of one run of `matriarchd --release`.
    private struct ReleaseProcessResult {
        var code: ExitCode
        var lines: [String] = []
        var error = ""
    }

    func run() -> ExitCode {
        let lastTry = Deadline.after(Self.exitTimeout)
        return ProgressTimeout.run(timeout, every: Self.askInterval) { _ -> ExitCode? in
            let reply = conversation.ask(.release, [.dryRun: "true"], as: CommandAnswer.self)
            if let plan = reply.value { return releaseCluster(plan.lines) }
            let (code, failure) = (reply.code, reply.failure)
            // An agent that is starting or exiting has no control socket, but still holds the lock of the
            // state directory. `releaseNode` then returns nil, and the loop retries.
            if code == .unreachable { return releaseNode() }
            if code == .tryAgain, !lastTry.isPast { return nil }
            let hint =
                ". If you have already released the other members, stop matriarchd on this "
                + "node and run this command again"
            let isAlone = code == .tryAgain && conversation.status()?.writable != true
            return fail(code, (failure ?? code.meaning) + (isAlone ? hint : ""))
        } ?? late()
    }

    private var timeout: Duration { configuration.stopTimeout + Self.margin }

    private func releaseCluster(_ plan: [String]) -> ExitCode {
        if invocation.has(.dryRun) { return show(plan: plan) }
        guard conversation.isAgreed(to: plan) else { return .refused }
        let code = conversation.askForChange([:]).code
        guard code == .done else { return code }
        conversation.printLine("Waiting until Postgres has stopped")
        return ProgressTimeout.run(timeout, every: Self.pollInterval) { _ -> ExitCode? in
            guard !Sockets.hasListener(conversation.socketPath) else { return nil }
            let outcome = agentProgram([])
            switch outcome.code {
            case .tryAgain: return nil
            case .usage:
                return fail(
                    .tryAgain,
                    "Matriarch still manages this node, because matriarchd exited too early. "
                        + "Start matriarchd, then run this command again")
            default: return show(outcome)
            }
        } ?? late()
    }

    /// Converts only this node to plain Postgres, by running `matriarchd --release`.
    ///
    /// - Returns: The exit code, or nil if a running agent holds the lock of the state directory.
    private func releaseNode() -> ExitCode? {
        var outcome = agentProgram(invocation.has(.dryRun) ? ["--check"] : [])
        if outcome.code == .done, invocation.has(.dryRun) { return show(plan: outcome.lines) }
        if outcome.code == .usage {
            guard
                conversation.isAgreed(
                    to: ["only this node will be released, because matriarchd is not running on it"]
                        + outcome.lines)
            else {
                return .refused
            }
            outcome = agentProgram(["--yes"])
        }
        return outcome.code == .tryAgain ? nil : show(outcome)
    }

    private func agentProgram(_ modifiers: [String]) -> ReleaseProcessResult {
        var words = [LocalMachine.agentProgram, "--release"]
        words += modifiers + (invocation.config.map { ["--config", $0] } ?? [])
        let places = [configuration.stateDirectory, configuration.dataDirectory]
        if geteuid() == 0 {
            guard let owner = places.compactMap({ try? Files.owner(of: $0) }).first(where: { $0.uid != 0 })
            else {
                let reason =
                    "there are no Matriarch state files in \(places[0]), so there is nothing to release"
                return ReleaseProcessResult(code: .refused, error: "matriarch: \(reason)\n")
            }
            words = ServiceUser(owner).running(words)
        }
        do {
            let (exit, output, error) = try ChildProcess.run(
                words[0], Array(words.dropFirst()), until: .never)
            guard case .status(let status) = exit else {
                return ReleaseProcessResult(
                    code: .refused,
                    error: "matriarch: `matriarchd --release` was interrupted (\(exit)): run this "
                        + "command again\n")
            }
            let lines = output.split(whereSeparator: \.isNewline).map(String.init)
            return ReleaseProcessResult(
                code: ExitCode(rawValue: status) ?? .refused, lines: lines, error: error)
        } catch { return ReleaseProcessResult(code: .refused, error: "matriarch: \(error)\n") }
    }

    private func show(plan: [String]) -> ExitCode {
        let lines = plan.map { "- \($0)" } + ["Nothing was changed"]
        return succeed(CommandAnswer(verdict: .accepted, lines: plan), lines: lines)
    }

    private func show(_ outcome: ReleaseProcessResult) -> ExitCode {
        CommandOutputRecorder.printToStderr(outcome.error)
        guard outcome.code == .done else { return outcome.code }
        return succeed(CommandAnswer(verdict: .accepted, lines: outcome.lines), lines: outcome.lines)
    }

    private func late() -> ExitCode {
        fail(
            .tryAgain,
            "matriarchd has not exited yet: its log shows what it is waiting for. Run this command "
                + "again when it has exited"
        )
    }
}
