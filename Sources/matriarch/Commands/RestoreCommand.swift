import Config
import Control

struct RestoreCommand {
    let conversation: Conversation
    let configuration: Configuration

    func run() -> ExitCode { .refused }
}
