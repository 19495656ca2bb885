import Control
import Supervision

/// `matriarch reinit`.
struct ReinitCommand: Subcommand {
    /// How long the command watches the base backup. The clone goes on afterwards.
    private static let cloneTimeout = Duration.seconds(3600)
    let conversation: Conversation

    func run() -> ExitCode {
        let name = invocation[.node] ?? ""
        var hasBegun = false
        let change = ChangeCommand(conversation: conversation, timeout: ReinitCommand.cloneTimeout)
        return change.run(closing: "\(name) is cloned and streaming again") { report in
            guard let line = report.members.first(where: { $0.name == name }) else { return false }
            if [.cloning, .joining].contains(line.state) { hasBegun = true }
            return hasBegun && line.state == .started && line.serving
        }
    }
}
