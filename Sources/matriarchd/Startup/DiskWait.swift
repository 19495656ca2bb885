import Config
import Control
import Glibc
import HTTP
import Platform
import Supervision

/// Runs in place of the agent while a disk of this node is not mounted. It leaves the data and state
/// directories alone and contacts no other member. It reports the reason for the wait over HTTP and on the
/// control socket.
final class DiskWait: ControlServerDelegate {
    /// How the wait for the disk ended.
    enum DiskWaitOutcome {
        /// The agent must re-execute itself, because the defaults of some settings depend on the contents of
        /// the disk.
        case beginAgain
        case stop
    }

    static let interval = Duration.milliseconds(500)
    private static let rule = "await-mount"
    /// The interval at which the reason for the wait is logged again.
    private static let reminderInterval = Duration.seconds(60)

    private let configuration: Configuration
    private let disks: DiskMountCheck
    private var missing: DiskMountCheck.MissingDisk
    private let loop: EventLoop
    private let manager: SystemdNotifier
    private let worker: WorkerThread
    private let published: SharedValue<AgentStateSnapshot>
    private var control: ControlServer?
    private var outcome = DiskWaitOutcome.stop
    private var isLooking = false
    private var toldAt: Instant?

    init(_ configuration: Configuration, _ disks: DiskMountCheck, for missing: DiskMountCheck.MissingDisk)
        throws
    {
        (self.configuration, self.disks, self.missing) = (configuration, disks, missing)
        loop = try EventLoop()
        manager = try SystemdNotifier(loop: loop)
        worker = try WorkerThread(name: "disks", loop: loop, capacity: 1)
        let status = StatusReport(cluster: configuration.clusterName, node: configuration.nodeName)
        published = SharedValue(AgentStateSnapshot(status: status))
    }

    func run(_ handover: AgentReexecState) throws -> DiskWaitOutcome {
        publish()
        let signals = try SignalWatch(AgentProcess.handledSignals, on: loop) { [unowned self] signal in
            if signal != SIGUSR1 { end(signal == SIGTERM || signal == SIGINT ? .stop : .beginAgain) }
        }
        let web: HTTPServer
        do {
            web = try HTTPServer(
                listen: configuration.listenAddress, port: UInt16(clamping: configuration.httpPort),
                inherited: handover.listeners, report: { [published] in published.value })
        } catch { throw StartError("http_port: \(error)") }
        do {
            try Files.makeDirectory(configuration.runtimeDirectory, mode: 0o755)
            let path = ControlServer.socketPath(configuration.runtimeDirectory)
            control = try ControlServer(path: path, loop: loop, delegate: self)
        } catch {
            Log.warning(
                "`matriarch status` is not available while the node waits for a disk, because "
                    + "the agent can't create its control socket (\(error)). Reason for the wait: "
                    + "\(missing.reason)")
        }
        manager.tell("READY=1")
        checkMounts()
        withExtendedLifetime(signals) { loop.run() }
        control?.stop()
        web.stop()
        return outcome
    }

    private func end(_ outcome: DiskWaitOutcome) {
        self.outcome = outcome
        loop.stop()
    }

    /// Checks whether the disks are mounted, and schedules the next check. The check runs on a worker thread,
    /// because accessing an automount point blocks the caller.
    private func checkMounts() {
        manager.tell("WATCHDOG=1")
        publish()
        loop.after(Self.interval) { [unowned self] in checkMounts() }
        guard !isLooking else { return }
        do {
            try worker.submit({ [disks] in disks.missing() }) { [unowned self] found in
                isLooking = false
                guard let found else {
                    Log.notice("no disk is missing any more, so the agent starts")
                    return end(.beginAgain)
                }
                if found != missing { (missing, toldAt) = (found, nil) }
            }
            isLooking = true
        } catch {
            Log.warning(
                "the agent could not check whether the missing disk is back, and will try again: "
                    + "\(error)")
        }
    }

    private var status: StatusReport {
        var status = StatusReport(cluster: configuration.clusterName, node: configuration.nodeName)
        (status.reason, status.rule) = (missing.text, Self.rule)
        return status
    }

    private func publish() {
        let now = BootClock.now()
        var report = AgentStateSnapshot(status: status)
        (report.reason, report.checks.reason) = (missing.text, missing.text)
        report.validUntil = now + Self.interval * 10
        published.value = report
        guard toldAt.map({ now - $0 >= Self.reminderInterval }) ?? true else { return }
        toldAt = now
        Log.error("this node waits: \(missing.text)")
        manager.tell("STATUS=waits: \(missing.reason)")
    }

    func control(
        _ id: ControlRequestID, asks entry: CommandDefinition, arguments: Arguments, by: ControlCredentials
    ) {
        let call = ControlCall(
            command: entry.id, arguments: arguments, asker: by, request: { _, _ in }, id: id, server: control)
        switch entry.id {
        case .status: call.reply(StatusReportJSON(status))
        case .doctor: call.reply([DiagnosticFinding(.alarm, "disk", missing.reason, remedy: missing.remedy)])
        default: call.fail(.tryAgain, "\(configuration.nodeName) waits: \(missing.text)")
        }
    }

    func controlClientLeft(_: ControlRequestID) {}
}
