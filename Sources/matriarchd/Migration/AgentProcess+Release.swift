import Config
import Platform
import Supervision

/// Handles `matriarch release`, which takes a cluster out of Matriarch's control, in the agent's process: the
/// final steps before the agent exits, and a later start on the released node.
extension AgentProcess {
    /// Converts this node to plain Postgres, and returns the exit code. The event loop must have ended, and
    /// Postgres must be stopped.
    func release(_ document: ClusterDocument, _ agent: Agent) -> Int32 {
        // This notification also turns off systemd's watchdog, which gets no keep-alive messages now that the
        // event loop has ended.
        Systemd.notify("STOPPING=1")
        agent.states.close()
        return finishRelease { try $0.begin(document) }
    }

    /// Finishes a release that a crash has interrupted, and returns the exit code.
    ///
    /// - Throws: if the release is already complete, an error that explains why the agent does not run on
    ///   this node.
    func resumeRelease() throws -> Int32 {
        guard !configuration.stateSlots.isEmpty else {
            throw StartError(NodeRelease(configuration: configuration).refusal)
        }
        let directory = try StateDirectory(
            path: configuration.stateDirectory, runtime: configuration.runtimeDirectory)
        let code = withExtendedLifetime(directory) { finishRelease { _ in } }
        // If the agent exited without sending READY=1, systemd would count the start as failed and start the
        // agent again.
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
            return AgentProgram.configurationExit
        }
    }
}
