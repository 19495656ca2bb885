import Control
import Platform
import Supervision

/// `matriarch cluster promote`.
struct PromoteCommand: Subcommand {
    /// How long the leader may take to ask the source, or to be elected.
    private static let timeout = Duration.seconds(40)

    let conversation: Conversation

    func run() -> ExitCode {
        let arguments = invocation.arguments.filter { [Flag.dryRun, .force].contains($0.key) }
        if invocation.has(.force), !invocation.has(.dryRun), !invocation.has(.yes) {
            let (code, plan) = ask(arguments.merging([.dryRun: "true"]) { $1 })
            guard let plan = plan?.answer else { return code }
            guard conversation.isAgreed(to: plan.lines, asks: !plan.warnings.isEmpty) else { return .refused }
        }
        let (code, accepted) = ask(arguments)
        guard let accepted else { return code }
        conversation.show(accepted)
        guard !invocation.has(.dryRun) else {
            conversation.tell("Nothing was changed")
            return .done
        }
        return ChangeCommand(conversation: conversation).watch("The cluster accepts writes", \.writable)
    }

    /// The leader answers once it has had a fresh look at the source.
    private func ask(_ arguments: Arguments) -> (code: ExitCode, accepted: Conversation.Accepted?) {
        Wait.run(Self.timeout, every: .milliseconds(30)) { _ in
            let reply = conversation.askForChange(arguments, willRetry: true)
            return reply.code == .tryAgain ? nil : reply
        } ?? conversation.askForChange(arguments)
    }
}
