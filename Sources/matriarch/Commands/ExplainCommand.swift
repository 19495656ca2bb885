import Control
import Platform
import Supervision

/// Implements `matriarch explain`, which shows how the primary was chosen and which standbys could be
/// promoted.
struct ExplainCommand: Subcommand {
    let conversation: AgentClient

    func run() -> ExitCode {
        conversation.show(ClusterExplanation.self) {
            let isAboutOne = invocation[.node] != nil
            StandardOutput.write(ExplainView(told: $0, screen: .current, isAboutOne: isAboutOne).text)
        }
    }
}
