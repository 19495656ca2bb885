import Control
import Platform
import Supervision

/// Implements `matriarch cluster demote`, which turns this cluster into a standby of another site. The
/// command repeats its request, because the Raft leader replies with `tryAgain` until the primary has
/// stopped.
struct DemoteCommand: Subcommand {
    /// How long the command waits without any sign of progress from the leader. A Raft election and a
    /// shutdown of Postgres normally take less time.
    private static let timeout = Duration.seconds(90)
    private static let reminderInterval = Duration.seconds(10)

    let conversation: AgentClient

    func run() -> ExitCode {
        var arguments = invocation.arguments.filter { $0.key == .source }
        do { arguments[.password] = try invocation[.passwordFile].map(PasswordFile.read) } catch {
            return fail(.usage, "\(error)")
        }
        let plan = ask(arguments.merging([.dryRun: "true"]) { $1 }, ifLate: "nothing was changed")
        guard let steps = plan.value else { return plan.failed() }
        if invocation.has(.dryRun) {
            conversation.show(.init(answer: steps, json: plan.json ?? []))
            conversation.printLine("Nothing was changed")
            return .done
        }
        // If the plan has warnings, the user must confirm it. Running this command at the wrong site would
        // discard the writes that the user meant to keep.
        let asks = !invocation.has(.yes) && !steps.warnings.isEmpty
        if !asks { steps.lines.forEach(conversation.printLine) }
        guard !asks || conversation.isAgreed(to: steps.lines) else { return .refused }
        var reply = ask(
            arguments, ifLate: "the cluster may or may not be demoted. Repeat the command to find out")
        if invocation.wantsJSON { reply.value?.content.insert(contentsOf: steps.content, at: 0) }
        return reply.then { answer in
            if invocation.wantsJSON { StandardOutput.write(jsonOf: answer) }
            answer.lines.forEach(conversation.printLine)
            conversation.printLine("The cluster is demoted")
            return .done
        }
    }

    private func ask(_ arguments: Arguments, ifLate state: String) -> AgentClient.Reply<CommandAnswer> {
        var last = AgentClient.Reply<CommandAnswer>(code: .tryAgain)
        var (reminder, reasons) = (Deadline.after(Self.reminderInterval), Set<String?>())
        let reply = ProgressTimeout.run(Self.timeout, every: .milliseconds(20)) { wait in
            last = conversation.ask(nil, arguments, as: CommandAnswer.self)
            if reasons.insert(last.failure).inserted { wait.progress() }
            if reminder.isPast, let reason = last.failure {
                reminder = .after(Self.reminderInterval)
                conversation.printLine("INFO: " + reason)
            }
            return last.code == .tryAgain ? nil : last
        }
        let status = last.failure ?? "no answer"
        return reply ?? .init(code: .tryAgain, failure: "timed out, and \(state). Last status: \(status)")
    }
}
