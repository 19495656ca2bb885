import Config
import Control

struct BackupCommand {
    let conversation: Conversation
    let configuration: Configuration

    func run() -> ExitCode { .refused }
}
