import Control
import Supervision

/// `matriarch checks [NODE] [--now]`.
struct ChecksCommand: Subcommand {
    let conversation: Conversation

    func run() -> ExitCode {
        conversation.ask(nil, conversation.agentArguments, as: [MemberCheck].self).then { checks in
            succeed(checks, lines: ChecksView(checks: checks, screen: .current).lines)
            return checks.contains(where: \.isFailing) ? .refused : .done
        }
    }
}
