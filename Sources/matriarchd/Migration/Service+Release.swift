import Config
import Platform
import Supervision

/// The agent's last work in a released cluster, and its start on a released node.
extension Service {
    /// The loop has ended, and Postgres is stopped.
    func release(_ document: ClusterDocument, _ agent: Agent) -> Int32 {
        // This also ends the watchdog, which nothing feeds any more.
        Systemd.notify("STOPPING=1")
        agent.states.close()
        return finishRelease { try $0.begin(document) }
    }

    /// Finishes a release that a crash has interrupted.
    ///
    /// - Throws: why no agent runs here, when the release is complete.
    func resumeRelease() throws -> Int32 {
        guard !configuration.stateSlots.isEmpty else {
            throw StartError(NodeRelease(configuration: configuration).refusal)
        }
        let directory = try StateDirectory(
            path: configuration.stateDirectory, runtime: configuration.runtimeDirectory)
        let code = withExtendedLifetime(directory) { finishRelease { _ in } }
        // systemd takes an exit without this for a failure, and would start the agent again.
        if code == 0 { Systemd.notify("READY=1") }
        return code
    }

    private func finishRelease(after first: (NodeRelease) throws -> Void) -> Int32 {
        let release = NodeRelease(configuration: configuration)
        do {
            try first(release)
            for line in try release.finish() { Log.notice(line) }
            return 0
        } catch {
            Log.error(
                "the release is not complete: \(error). Fix that problem, and then run `matriarch "
                    + "release` on this node")
            return Program.configurationExit
        }
    }
}
