import Config
import Control

struct RepositoryCommand {
    let conversation: Conversation
    let configuration: Configuration

    func run() -> ExitCode { .refused }
}
