import Config
import Glibc
import HTTP
import Peers
import Platform

/// The agent's process from start to exit. This class builds the agent's components, connects them and runs
/// the event loop.
final class AgentProcess {
    static let handledSignals = [SIGTERM, SIGINT, SIGHUP, SIGUSR1, SIGUSR2]

    let asked: AgentArguments
    var configuration: Configuration
    let disks: DiskMountCheck
    private(set) var agent: Agent?
    var signals: SignalWatch?
    var control: ControlHandler?
    var web: HTTPServer?
    var manager: SystemdNotifier?
    var runs: AgentRunFile?
    var isStopping = false
    var isReplacing = false

    init(_ configuration: Configuration, _ asked: AgentArguments) {
        self.configuration = configuration
        self.asked = asked
        disks = DiskMountCheck(configuration, file: asked.path)
    }

    /// Runs the agent until it exits, and returns the exit code. The code is 0 after SIGTERM or `matriarch
    /// release`, 78 for a configuration error, and 1 for any other failure.
    func run() -> Int32 {
        let code = serve()
        if code == 0 || code == AgentProgram.configurationExit { runs?.recordExit() }
        return code
    }

    private func serve() -> Int32 {
        SignalWatch.block(AgentProcess.handledSignals)
        let handover = AgentReexecState.take(from: configuration.runtimeDirectory)
        do {
            if let missing = disks.missing() { return try wait(for: missing, handover) }
            if configuration.isReleased { return try resumeRelease() }
            try NodeRelease(configuration: configuration).forget()
            let loop = try EventLoop()
            let agent = try build(loop)
            self.agent = agent
            disks.record()
            try listen(loop, agent, handover)
            try begin(agent)
            manager?.tell("READY=1")
            Log.notice(
                "matriarchd \(MatriarchVersion.version) runs",
                [("node", configuration.nodeName), StartOutcome.done.field])
            // Real-time priority, where it is permitted, keeps a busy machine from delaying heartbeats.
            Thread.becomeRealtime()
            loop.run()
            if let document = agent.releasedDocument { return release(document, agent) }
            return agent.exitCode ?? 1
        } catch let error as PeerListenError {
            return refuse("peer_port: \(error)")
        } catch let error where error is StartError || error is SecretError || error is CertificateError {
            return refuse("\(error)")
        } catch {
            Log.error("matriarchd can't start: \(error)", [StartOutcome.failed.field])
            return 1
        }
    }

    private func wait(for missing: DiskMountCheck.MissingDisk, _ handover: AgentReexecState) throws -> Int32 {
        let wait = try DiskWait(configuration, disks, for: missing)
        guard try wait.run(handover) == .beginAgain else { return 0 }
        AgentProcess.replaceProcess()
        return 1
    }

    private func refuse(_ text: String) -> Int32 {
        Log.error("matriarchd can't start: \(text)", [StartOutcome.failed.field])
        return AgentProgram.configurationExit
    }
}
