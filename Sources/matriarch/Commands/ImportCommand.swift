import Config
import Control

struct ImportCommand {
    let conversation: Conversation
    let configuration: Configuration

    func run() -> ExitCode { .refused }
}
