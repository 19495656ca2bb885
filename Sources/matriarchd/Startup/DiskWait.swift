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
    enum Outcome {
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
    private let disks: Disks
    private var missing: Disks.Missing
    private let loop: EventLoop
    private let manager: ServiceManager
    private let worker: WorkerThread
    private let published: Published<HTTPReport>
    private var control: ControlServer?
    private var outcome = Outcome.stop
    private var isLooking = false
    private var toldAt: Instant?

    init(_ configuration: Configuration, _ disks: Disks, for missing: Disks.Missing) throws {
        (self.configuration, self.disks, self.missing) = (configuration, disks, missing)
        loop = try EventLoop()
        manager = try ServiceManager(loop: loop)
        worker = try WorkerThread(name: "disks", loop: loop, capacity: 1)
        let status = StatusReport(cluster: configuration.clusterName, node: configuration.nodeName)
        published = Published(HTTPReport(status: status))
    }

    func run(_ handover: Handover) throws -> Outcome {
        publish()
        let signals = try SignalWatch(Service.handledSignals, on: loop) { [unowned self] signal in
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
        look()
        withExtendedLifetime(signals) { loop.run() }
        control?.stop()
        web.stop()
        return outcome
    }

    private func end(_ outcome: Outcome) {
        self.outcome = outcome
        loop.stop()
    }

    /// Checks whether the disks are mounted, and schedules the next check. The check runs on a worker thread,
    /// because accessing an automount point blocks the caller.
    private func look() {
        manager.tell("WATCHDOG=1")
        publish()
        loop.after(Self.interval) { [unowned self] in look() }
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
        var report = HTTPReport(status: status)
        (report.reason, report.checks.reason) = (missing.text, missing.text)
        report.validUntil = now + Self.interval * 10
        published.value = report
        guard toldAt.map({ now - $0 >= Self.reminderInterval }) ?? true else { return }
        toldAt = now
        Log.error("this node waits: \(missing.text)")
        manager.tell("STATUS=waits: \(missing.reason)")
    }

    func control(
        _ id: ControlRequestID, asks entry: CommandEntry, arguments: Arguments, by: ControlCredentials
    ) {
        let call = ControlCall(
            command: entry.id, arguments: arguments, asker: by, request: { _, _ in }, id: id, server: control)
        switch entry.id {
        case .status: call.reply(DatedStatus(status))
        case .doctor: call.reply([Finding(.alarm, "disk", missing.reason, remedy: missing.remedy)])
        default: call.fail(.tryAgain, "\(configuration.nodeName) waits: \(missing.text)")
        }
    }

    func controlClientLeft(_: ControlRequestID) {}
}
