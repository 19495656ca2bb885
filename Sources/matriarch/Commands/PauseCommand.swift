import Control
import Supervision

/// `matriarch pause` and `matriarch resume`.
struct PauseCommand {
    let conversation: Conversation

    func pause() -> ExitCode {
        ChangeCommand(conversation: conversation).run(closing: "The cluster is paused", \.paused)
    }

    func resume() -> ExitCode {
        ChangeCommand(conversation: conversation).run(closing: "The cluster is not paused") { !$0.paused }
    }
}
