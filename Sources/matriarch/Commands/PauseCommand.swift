import Control
import Supervision

/// Implements `matriarch pause` and `matriarch resume`, which turn automatic failover off and on again.
struct PauseCommand {
    let conversation: AgentClient

    func pause() -> ExitCode {
        ClusterChangeRunner(conversation: conversation).run(closing: "The cluster is paused", \.paused)
    }

    func resume() -> ExitCode {
        ClusterChangeRunner(conversation: conversation).run(closing: "The cluster is not paused") {
            !$0.paused
        }
    }
}
