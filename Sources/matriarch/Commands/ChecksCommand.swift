import Control
import Platform
import Supervision

/// `matriarch checks [NODE] [--now]`.
struct ChecksCommand {
    let conversation: Conversation

    init(_ conversation: Conversation) { self.conversation = conversation }

    func run() -> ExitCode {
        conversation.ask(nil, conversation.agentArguments, as: [MemberCheck].self).then { checks in
            if conversation.invocation.wantsJSON { StandardOutput.write(jsonOf: checks) }
            ChecksView(checks: checks, screen: .current).lines.forEach(conversation.tell)
            return checks.allSatisfy(\.isPassing) ? .done : .refused
        }
    }
}
