import Config
import Consensus
import Control
import FoundationEssentials
import Glibc
import Platform
import Supervision

/// `matriarch release`: has the cluster end, and waits until this node is plain. Without an agent it runs
/// `matriarchd --release` as the owner of the state.
struct ReleaseCommand {
    let conversation: Conversation
    let configuration: Configuration

    private var invocation: Invocation { conversation.invocation }

    /// What the agents may take beyond `stop_timeout`, in nanoseconds.
    private static let margin: Int64 = 60_000_000_000
    private static let pollInterval: Int64 = 100_000_000
    /// The agent records an event for each refusal.
    private static let askInterval: Int64 = 500_000_000
    /// In this time an agent whose leader has just left with the release exits too.
    private static let patience: Int64 = 3_000_000_000
    /// An agent's refusal between the release and its exit.
    private static let stopping = "the cluster is released"

    private struct Outcome {
        var code: ExitCode
        var lines: [String] = []
        var error = ""
    }

    func run() -> ExitCode {
        let (deadline, lastTry) = (newDeadline, BootClock.now() + Self.patience)
        while BootClock.now() < deadline {
            let (json, code, complaint) = conversation.answer(to: .release, ["dry-run": "true"])
            if let json {
                guard let plan = try? JSONDecoder().decode(CommandAnswer.self, from: Data(json)) else {
                    return fail(.refused, Conversation.unreadable)
                }
                return releaseCluster(plan.lines)
            }
            if code == .unreachable {
                // An agent that is starting or exiting has the state, but no control socket.
                if let code = releaseNode() { return code }
            } else if complaint?.contains(Self.stopping) != true,
                code != .tryAgain || BootClock.now() > lastTry
            {
                let hint = "; if the others are released, stop matriarchd here and run this again"
                let isAlone = code == .tryAgain && complaint?.contains("no leader") == true
                return fail(code, (complaint ?? code.meaning) + (isAlone ? hint : ""))
            }
            BootClock.sleep(nanoseconds: Self.askInterval)
        }
        return late()
    }

    private var newDeadline: Int64 { BootClock.now() + configuration.stopTimeout.nanoseconds + Self.margin }

    private func releaseCluster(_ plan: [String]) -> ExitCode {
        if invocation.has("dry-run") { return show(plan: plan) }
        guard isAgreed(plan) else { return .refused }
        let code = conversation.askForChange([:]).code
        guard code == .done else { return code }
        conversation.tell("Waiting until Postgres has stopped")
        let deadline = newDeadline
        while BootClock.now() < deadline {
            BootClock.sleep(nanoseconds: Self.pollInterval)
            guard !Sockets.answers(conversation.socketPath) else { continue }
            let outcome = agentProgram([])
            switch outcome.code {
            case .tryAgain: continue
            case .usage:
                return fail(.tryAgain, "matriarchd ended before it knew of the release: start it again")
            default: return show(outcome)
            }
        }
        return late()
    }

    /// - Returns: nil while an agent has the state.
    private func releaseNode() -> ExitCode? {
        var outcome = agentProgram(invocation.has("dry-run") ? ["--check"] : [])
        if outcome.code == .done, invocation.has("dry-run") { return show(plan: outcome.lines) }
        if outcome.code == .usage {
            guard isAgreed(["matriarchd does not run here"] + outcome.lines) else { return .refused }
            outcome = agentProgram(["--yes"])
        }
        return outcome.code == .tryAgain ? nil : show(outcome)
    }

    private func agentProgram(_ modifiers: [String]) -> Outcome {
        let beside = ProcessTable.program(getpid()).map { Files.directory(of: $0.path) + "/matriarchd" }
        var words = [beside.flatMap { Files.exists($0) ? $0 : nil } ?? "/usr/bin/matriarchd", "--release"]
        words += modifiers + (invocation.config.map { ["--config", $0] } ?? [])
        let places = [configuration.stateDirectory, configuration.dataDirectory]
        if geteuid() == 0 {
            guard let owner = places.compactMap({ try? Files.owner(of: $0) }).first(where: { $0.uid != 0 })
            else {
                let reason = "there is no state in \(places[0]), so there is nothing to release"
                return Outcome(code: .refused, error: "matriarch: \(reason)\n")
            }
            words =
                ["/usr/bin/setpriv", "--reuid=\(owner.uid)", "--regid=\(owner.gid)", "--init-groups", "--"]
                + words
        }
        do {
            let (exit, output, error) = try ChildProcess.run(words[0], Array(words.dropFirst()), until: .max)
            guard case .status(let status) = exit else {
                return Outcome(
                    code: .refused, error: "matriarch: matriarchd --release: \(exit): run this again\n")
            }
            let lines = output.split(whereSeparator: \.isNewline).map(String.init)
            return Outcome(code: ExitCode(rawValue: status) ?? .refused, lines: lines, error: error)
        } catch { return Outcome(code: .refused, error: "matriarch: \(error)\n") }
    }

    /// The plan goes to stderr, because stdout has one value with `--json`.
    private func isAgreed(_ plan: [String]) -> Bool {
        for line in plan { Transcript.complain("- \(line)\n") }
        return invocation.has("yes") || Conversation.confirm()
    }

    private func show(plan: [String]) -> ExitCode {
        if invocation.wantsJSON { StandardOutput.say(jsonOf: CommandAnswer(verdict: .accepted, lines: plan)) }
        for line in plan { conversation.tell("- \(line)") }
        conversation.tell("Nothing was changed")
        return .done
    }

    private func show(_ outcome: Outcome) -> ExitCode {
        Transcript.complain(outcome.error)
        guard outcome.code == .done else { return outcome.code }
        if invocation.wantsJSON {
            StandardOutput.say(jsonOf: CommandAnswer(verdict: .accepted, lines: outcome.lines))
        }
        outcome.lines.forEach(conversation.tell)
        return .done
    }

    private func late() -> ExitCode {
        fail(.tryAgain, "matriarchd has not ended yet: its log says what it waits for. Then run this again")
    }

    private func fail(_ code: ExitCode, _ reason: String) -> ExitCode {
        Transcript.complain("matriarch: \(reason)\n")
        return code
    }
}
