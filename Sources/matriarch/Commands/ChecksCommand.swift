import Control
import Supervision

/// Implements `matriarch checks [NODE] [--now]`, which lists the results of the members' health checks.
struct ChecksCommand: Subcommand {
    let conversation: AgentClient

    func run() -> ExitCode {
        conversation.ask(nil, conversation.agentArguments, as: [MemberCheck].self).then { checks in
            succeed(checks, lines: ChecksView(checks: checks, screen: .current).lines)
            return checks.contains(where: \.isFailing) ? .refused : .done
        }
    }
}
