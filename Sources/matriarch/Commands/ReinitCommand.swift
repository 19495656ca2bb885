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
        var change = ChangeCommand(conversation: conversation, timeout: ReinitCommand.cloneTimeout)
        // The leader of a standby cluster may learn of the source's upgrade only after it has accepted.
        change.failure = { report in
            guard report.leader == name, let source = report.source, source.hasOtherSystem == true else {
                return nil
            }
            return
                "\(name) can't clone the source cluster: "
                + "\(source.failure ?? "its system identifier differs from this cluster's")"
        }
        return change.run(closing: "\(name) is cloned and streaming again") { report in
            guard let line = report.members.first(where: { $0.name == name }) else { return false }
            if [.cloning, .joining].contains(line.state) { hasBegun = true }
            return hasBegun && line.state == .started && line.serving
        }
    }
}
