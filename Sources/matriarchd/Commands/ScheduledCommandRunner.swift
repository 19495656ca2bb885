import Config
import Consensus
import Control
import Glibc
import Platform
import Supervision

/// Runs scheduled switchovers and restarts when they are due, one at a time, while this member is the primary
/// and accepts writes.
///
/// The schedule is part of the cluster document, which is the cluster's replicated state. A command starts
/// only after its removal from the schedule has been committed, so it never runs twice.
final class ScheduledCommandRunner {
    /// How far the current scheduled command has got.
    private enum ScheduledCommandStage {
        case idle
        /// This class is waiting for the node's answer to a request, or for a restart to finish.
        case waiting
        /// The command is being removed from the schedule. It can start once this version of the cluster
        /// document is committed.
        case taking(ScheduledCommand, Version)
        /// The switchover was accepted in this version of the cluster document, and its outcome is awaited.
        case switching(ScheduledCommand, to: MemberID, Version)
    }

    /// How late a command may still start, in seconds. A later command is cancelled, because its maintenance
    /// window may be over.
    private static let mostLateness: Int64 = 600
    /// The interval at which the wall clock is checked. A single long timer would not do, because the clock
    /// may be set at any moment.
    private static let interval = Duration.seconds(1)

    private let node: any NodeView
    private let loop: EventLoop
    private let switchovers: SwitchoverRetrier
    private let inquiries: PostgresQueryService
    private let clock: ClockWatch
    var tell: (EventRecord.Level, String) -> Void = { _, _ in }

    private var stage = ScheduledCommandStage.idle
    private var timer: TimerID?

    init(
        node: any NodeView, loop: EventLoop, switchovers: SwitchoverRetrier, inquiries: PostgresQueryService,
        clock: ClockWatch
    ) {
        self.inquiries = inquiries
        (self.node, self.loop, self.switchovers, self.clock) = (node, loop, switchovers, clock)
    }

    /// Starts the timer for the next check if there is something to wait for. The agent calls this after
    /// every event that the node handles.
    func follow() {
        guard timer == nil else { return }
        var pause = Self.interval
        switch stage {
        case .idle:
            guard node.document?.scheduled.isEmpty == false, node.openPrimary == node.me else { return }
        case .waiting: return
        case .taking: pause /= 10
        case .switching: break
        }
        timer = loop.after(pause) { [weak self] in
            self?.timer = nil
            self?.act()
            self?.follow()
        }
    }

    private func act() {
        switch stage {
        case .idle: takeNext()
        case .waiting: break
        case .taking(let command, let version): begin(command, once: version)
        case .switching(let command, let target, let version):
            let status = node.status()
            guard status.document.map({ $0 >= version }) == true, status.switchoverTo == nil, status.writable,
                let primary = status.primary
            else { return }
            if primary == target.name { return end(command, .notice, "is done: \(primary) is the primary") }
            end(
                command, .warning,
                "failed: after the attempt, \(primary) is the primary, not \(target.name). See "
                    + "`matriarch events`")
        }
    }

    private func takeNext() {
        guard let document = node.document, let command = document.scheduled.first,
            let now = clock.now, command.at <= now, node.openPrimary == node.me, document.switchover == nil,
            !document.isReleased
        else { return }
        stage = .waiting
        node.request(.schedule(change: .take(command: command))) { [weak self] answer in
            // If the removal from the schedule was refused, the next check finds the command again, unless it
            // has been cancelled.
            self?.stage = answer.document.map { .taking(command, $0) } ?? .idle
        }
    }

    private func begin(_ command: ScheduledCommand, once version: Version) {
        let status = node.status()
        guard let committed = status.document, committed >= version else { return }
        guard committed.term == version.term else {
            // The Raft leader has changed. If the new leader discarded the removal, the command is still in
            // the schedule, and is not lost.
            if node.document?.scheduled.contains(command) == true { return stage = .idle }
            return end(
                command, .warning,
                "was not run by \(node.me), because the leader changed at that time. Check "
                    + "`matriarch events`, and schedule it again if the new leader has not run it and "
                    + "no longer has it scheduled")
        }
        guard let now = clock.now else { return }
        let late = now - command.at
        if late > Self.mostLateness {
            return end(
                command, .warning,
                "was cancelled: the scheduled time passed more than \(Self.mostLateness / 60) minutes ago")
        }
        if status.paused { return end(command, .warning, "was cancelled: the cluster is paused") }
        switch command.kind {
        case .switchover: switchOver(command)
        case .restart: restart(command)
        }
    }

    private func end(_ command: ScheduledCommand, _ level: EventRecord.Level, _ outcome: String) {
        stage = .idle
        tell(level, "the \(command.text) that was scheduled for \(command.date) \(outcome)")
    }

    private func switchOver(_ command: ScheduledCommand) {
        guard let primary = node.document?.primaryMember, primary == node.me else {
            return end(command, .warning, "was cancelled: \(node.me) is not the primary any more")
        }
        if primary == command.member {
            return end(command, .notice, "was not needed: \(node.me) is the primary already")
        }
        stage = .waiting
        let order = Command.switchover(
            target: command.member, region: command.region, dryRun: false, reason: "schedule")
        let wish = SwitchoverRetrier.SwitchoverRequest(order) { [weak self] answer in
            guard let self else { return }
            if answer.verdict != .accepted {
                end(command, .warning, "failed: \(answer.reason ?? "no reason given")")
            } else if let target = answer.target, let version = answer.document {
                stage = .switching(command, to: target, version)
            } else {
                end(command, .notice, "was not needed: \(answer.lines.joined(separator: "; "))")
            }
        }
        inquiries.unloggedLosses { [self] losses in
            if let loss = losses.first, command.acceptsLoss != true {
                return end(
                    command, .warning, "was cancelled, because it was scheduled without --yes: \(loss)")
            }
            wish.losses = losses
            switchovers.submit(wish, about: primary)
        }
    }

    private func restart(_ command: ScheduledCommand) {
        stage = .waiting
        let conclude: (String?) -> Void = { [weak self] trouble in
            self?.end(command, trouble == nil ? .notice : .warning, trouble ?? "is done")
        }
        if let member = command.member {
            return node.request(.restartPostgres(member)) { answer in
                conclude(answer.verdict == .accepted ? nil : "failed: \(answer.reason ?? "no reason given")")
            }
        }
        let runtime = node.configuration.runtimeDirectory
        BackgroundJob("restart", on: loop).run({ Self.restartAll(runtimeDirectory: runtime) }) {
            conclude($0.get { "failed: \($0)" })
        }
    }

    /// Runs `matriarch restart --rolling` as a child process, and waits for it. No timeout is needed, because
    /// that command limits each of its own steps. The child is killed if this agent exits.
    ///
    /// - Returns: a description of the failure or the warnings; nil if the restart succeeded without
    ///   warnings.
    private static func restartAll(runtimeDirectory: String) -> String? {
        var environment = ChildProcess.inheritedEnvironment
        environment["MATRIARCH_RUNTIME_DIRECTORY"] = runtimeDirectory
        do {
            let child = try ChildProcess.spawn(
                executable: try Sidecar.path(of: "matriarch"), arguments: ["restart", "--rolling", "--json"],
                environment: environment, standardOutput: .capture(limit: 64 * 1024),
                standardError: .capture(limit: 1024), deathSignal: SIGKILL)
            let exit = child.wait() ?? .unknown
            let answer = JSON.read(CommandAnswer.self, from: child.captured(.output).utf8)
            guard exit.isSuccess, let warnings = answer?.warnings else {
                let why = answer?.reason ?? "\(exit) \(child.captured(.error))"
                return "failed: " + why.replacing("\n", with: "; ")
            }
            return warnings.isEmpty ? nil : (["is done"] + warnings).joined(separator: "; ")
        } catch { return "failed: \(error)" }
    }
}
