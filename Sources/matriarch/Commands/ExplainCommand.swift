import Control
import Platform
import Supervision

struct ExplainCommand {
    let conversation: Conversation

    init(_ conversation: Conversation) { self.conversation = conversation }

    func run() -> ExitCode {
        conversation.show(Explanation.self) {
            let isAboutOne = conversation.invocation["node"] != nil
            StandardOutput.write(ExplainView(told: $0, screen: .current, isAboutOne: isAboutOne).text)
        }
    }
}
