import Control
import Supervision

/// Implements `matriarch reinit`, which clones a standby again from a new base backup.
struct ReinitCommand: Subcommand {
    /// How long the command waits for the clone to finish. If the command times out, the clone still
    /// continues.
    private static let cloneTimeout = Duration.seconds(3600)
    let conversation: AgentClient

    func run() -> ExitCode {
        let name = invocation[.node] ?? ""
        var hasBegun = false
        var change = ClusterChangeRunner(conversation: conversation, timeout: ReinitCommand.cloneTimeout)
        // In a standby cluster, the leader may accept the request and only then learn that the source cluster
        // has a new system identifier, for example after a major upgrade. The leader cannot clone that
        // source, so the command fails instead of waiting.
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
