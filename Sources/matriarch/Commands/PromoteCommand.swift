import Control
import Platform
import Supervision

/// Implements `matriarch cluster promote`, which makes a standby cluster stop replicating from its source
/// (the primary at another site) and accept writes.
struct PromoteCommand: Subcommand {
    /// How long the command retries its request while a Raft leader is being elected, or while the leader
    /// checks the source cluster.
    private static let timeout = Duration.seconds(40)

    let conversation: AgentClient

    func run() -> ExitCode {
        let arguments = invocation.arguments.filter { [Flag.dryRun, .force, .copy].contains($0.key) }
        if invocation.has(.force), !invocation.has(.dryRun), !invocation.has(.yes) {
            let (code, plan) = ask(arguments.merging([.dryRun: "true"]) { $1 })
            guard let plan = plan?.answer else { return code }
            guard conversation.isAgreed(to: plan.lines, asks: !plan.warnings.isEmpty) else { return .refused }
        }
        let (code, accepted) = ask(arguments)
        guard let accepted else { return code }
        conversation.show(accepted)
        guard !invocation.has(.dryRun) else {
            conversation.printLine("Nothing was changed")
            return .done
        }
        return ClusterChangeRunner(conversation: conversation).watch("The cluster accepts writes", \.writable)
    }

    /// Sends the request, and retries while the reply is `tryAgain`. The Raft leader gives a final reply only
    /// after a fresh check of the source cluster.
    private func ask(_ arguments: Arguments) -> (code: ExitCode, accepted: AgentClient.AcceptedChange?) {
        ProgressTimeout.run(Self.timeout, every: .milliseconds(30)) { _ in
            let reply = conversation.askForChange(arguments, willRetry: true)
            return reply.code == .tryAgain ? nil : reply
        } ?? conversation.askForChange(arguments)
    }
}
