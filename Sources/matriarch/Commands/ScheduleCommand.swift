import Consensus
import Control
import Postgres
import Supervision

/// Implements the flags `--at` and `--abort` of `matriarch switchover` and `matriarch restart`, which
/// schedule and cancel those operations.
struct ScheduleCommand: Subcommand {
    let conversation: AgentClient
    private var kind: ScheduledCommand.Kind { invocation.entry.id == .restart ? .restart : .switchover }

    func add(at text: String) -> ExitCode {
        if let flag = [Flag.abort, .force].first(where: invocation.has) {
            return fail(.usage, "--at and --\(flag) can't be used together")
        }
        let time: ScheduleTime
        do { time = try ScheduleTime(text) } catch { return fail(.usage, "--at \(error)") }
        if let zone = time.assumedZone {
            let line = "'\(text)' is interpreted in the time zone \(zone)"
            if invocation.wantsJSON {
                CommandOutputRecorder.printToStderr("note: \(line)\n")
            } else {
                conversation.printLine(line)
            }
        }
        if invocation.has(.dryRun) {
            let date = ScheduledCommand(kind, at: time.seconds, member: nil).date
            conversation.printLine(
                "Would schedule a switchover for \(date). This is what the switchover would do if it ran now:"
            )
            return FailoverCommand(conversation: conversation(at: nil)).run()
        }
        var isLost = false
        let code = ClusterChangeRunner(conversation: conversation(at: time.seconds)).run(closing: nil) {
            report in
            let isKept = report.scheduled?.contains { $0.kind == kind && $0.at == time.seconds } == true
            isLost = !isKept && RestoreTime.now < RestoreTime(seconds: time.seconds)
            return true
        }
        guard code == .done else { return code }
        if isLost {
            return fail(
                .tryAgain, "the cluster did not save the scheduled \(kind.rawValue): schedule it again")
        }
        conversation.printLine("`matriarch \(kind.rawValue) --abort` cancels it")
        return .done
    }

    func abortRestart() -> ExitCode {
        ClusterChangeRunner(conversation: conversation).run(closing: nil) { report in
            let name = invocation[.node]
            return report.scheduled?.contains { $0.kind == .restart && $0.member?.name == name } != true
        }
    }

    /// Cancels the switchover that is in progress. If none is in progress, the function cancels the scheduled
    /// switchover.
    func abortSwitchover() -> ExitCode {
        var waiting: ScheduledCommand?
        let code = ClusterChangeRunner(conversation: conversation).run(
            closing: "No switchover is under way now"
        ) {
            report in
            waiting = report.scheduled?.first { $0.kind == .switchover }
            return report.switchoverTo == nil
        }
        if code == .done, let waiting {
            CommandOutputRecorder.printToStderr(
                "warning: a \(waiting.text) is still scheduled for \(waiting.date). Each "
                    + "--abort cancels only one switchover. To cancel the scheduled one, run "
                    + "`matriarch switchover --abort` again\n"
            )
        }
        return code
    }

    /// Returns a client for the same command with `--at` set to `seconds`, or without `--at` if `seconds` is
    /// nil. The time is sent as seconds since 1970, because the agent may use a different time zone than this
    /// process.
    private func conversation(at seconds: Int64?) -> AgentClient {
        var changed = invocation
        changed.arguments[.at] = seconds.map(String.init)
        return AgentClient(socketPath: conversation.socketPath, invocation: changed)
    }
}
