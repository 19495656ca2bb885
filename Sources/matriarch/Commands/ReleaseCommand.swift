import Config
import Control

struct ReleaseCommand {
    let conversation: Conversation
    let configuration: Configuration

    func run() -> ExitCode { .refused }
}
