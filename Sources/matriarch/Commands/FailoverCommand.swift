import Consensus
import Control
import Platform
import Supervision

/// Implements `matriarch failover` (also called `switchover`) and `matriarch region move`. Both make another
/// member the primary. A region move first also moves the synchronous standbys and the Raft voters to the new
/// region.
struct FailoverCommand: Subcommand {
    /// How long the command waits for a switchover that makes no progress.
    private static let timeout = Timings.switchoverTimeout * 2
    /// How long the command waits for a region move that makes no progress. This is longer than `timeout`,
    /// because a move first changes the synchronous standbys and the voters, and may need a second attempt at
    /// promotion.
    private static let regionMoveTimeout = timeout * 2
    private static let listeningTime = Duration.seconds(3)
    /// How long the command waits for the new primary's events, which contain the measured write downtime.
    private static let eventsTimeout = Duration.seconds(5)
    private static let pollInterval = Duration.milliseconds(100)
    let conversation: AgentClient

    func run() -> ExitCode {
        let schedule = ScheduleCommand(conversation: conversation)
        if let time = invocation[.at] { return schedule.add(at: time) }
        if invocation.has(.abort) { return schedule.abortSwitchover() }
        var poller = StatusPoller(conversation)
        guard let before = firstStatus(&poller) else { return poller.code }
        if before.source != nil {
            return fail(
                .refused, "this command is refused, because it needs a primary: \(StandbySource.refusal)")
        }
        if !before.writable, invocation.has(.force) {
            return ForcedFailoverCommand(conversation: conversation, before: before).run()
        }
        if let answer = moveUnderWay(before) { return follow(answer, from: before) }
        // A second region move must not wait while a first move has stopped the primary. After the wait, the
        // second move would run and undo the first.
        let isSecondMove = invocation[.region] != nil && before.switchoverTo != nil
        let mayWait = invocation.entry.id != .regionMove && !isSecondMove
        let isWatched = mayWait && !invocation.has(.dryRun) && !invocation.has(.noWait) && !before.paused
        if before.primary == nil, isWatched {
            return conversation.lackOfPermission() ?? awaitAutomaticFailover(before)
        }
        let (code, accepted) = conversation.askForChange(arguments(before))
        guard let accepted else {
            guard code == .tryAgain, isWatched, let now = poller.poll() else { return code }
            // The request may have failed because the primary was lost a moment ago. In that case the command
            // follows the automatic failover, which may already be complete.
            return now.primary == nil || now.term > before.term ? awaitAutomaticFailover(before) : code
        }
        return invocation.has(.dryRun) ? tellPlan(accepted) : follow(accepted.answer, from: before)
    }

    /// Returns the cluster's status, or nil if the agent does not answer. An agent that has just started
    /// knows no primary until it hears from the other members, so the function waits up to `listeningTime`
    /// for that.
    private func firstStatus(_ poller: inout StatusPoller) -> StatusReport? {
        let end = Deadline.after(Self.listeningTime)
        while let report = poller.poll() {
            let others = report.members.filter { $0.name != report.node }
            let isListening = !others.isEmpty && others.allSatisfy { $0.ageMilliseconds == nil }
            guard report.primary == nil, isListening, !end.isPast else { return report }
            Deadline.pause(FailoverCommand.pollInterval)
        }
        return nil
    }

    /// Returns the arguments of the switchover request to the agent. `--force` is removed, because a
    /// switchover from a healthy primary does not need it. However, `--force` allows a target in any region,
    /// so `--region` is added if the target is outside the primary's region.
    private func arguments(_ before: StatusReport) -> Arguments {
        var arguments = conversation.agentArguments
        arguments[.noWait] = invocation[.noWait]
        guard arguments.removeValue(forKey: .force) != nil else { return arguments }
        let home = before.region(of: invocation[.to])
        if let home, home != before.primaryRegion { arguments[.region] = home }
        return arguments
    }

    /// Waits for the automatic failover while there is no primary. If the resulting primary is not the one
    /// that the user asked for, for example because the old primary came back, the command starts over and
    /// requests a switchover.
    func awaitAutomaticFailover(_ before: StatusReport) -> ExitCode {
        let (code, last) = watch(AutomaticFailoverReporter(before: before, isForced: invocation.has(.force)))
        guard code == .done, let last else { return code }
        let isThere = invocation[.to].map { $0 == last.primary } ?? (last.primary != before.primary)
        let isHome = invocation[.region].map { $0 == last.region(of: last.primary) } ?? true
        guard isThere, isHome else { return run() }
        conversation.printLine("Failover complete")
        return finish(CommandAnswer(verdict: .accepted), under: last.primary)
    }

    /// If the requested region move is already in progress, returns a reply as if the agent had just accepted
    /// the move, so that the command can show its progress. Returns nil otherwise.
    private func moveUnderWay(_ before: StatusReport) -> CommandAnswer? {
        guard let region = invocation[.region], !invocation.has(.dryRun),
            let target = before.switchoverTo, (invocation[.to] ?? target) == target,
            before.region(of: target) == region, before.region(of: before.primary) != region
        else { return nil }
        return CommandAnswer(verdict: .accepted, target: MemberID(target))
    }

    private func tellPlan(_ plan: AgentClient.AcceptedChange) -> ExitCode {
        if invocation.wantsJSON { StandardOutput.write(json: plan.json) }
        conversation.printLine(
            plan.answer.target.map { "Would switch over to \($0):" } ?? "Would do nothing:")
        for line in plan.answer.lines { conversation.printLine("  \(line)") }
        if let seconds = plan.answer.downtimeSeconds {
            conversation.printLine("Writes would stop for about \(Duration.seconds(seconds).roughly)")
        }
        conversation.printLine("Nothing was changed")
        return .done
    }

    private func follow(_ answer: CommandAnswer, from before: StatusReport) -> ExitCode {
        guard let target = answer.target?.name else {
            answer.lines.forEach(conversation.printLine)
            if invocation.entry.id == .failover { conversation.printLine("Failover complete") }
            return finish(answer, under: before.primary)
        }
        for line in answer.warnings { CommandOutputRecorder.printToStderr(line + "\n") }
        if invocation.has(.noWait) {
            conversation.printLine("Failover to \(target) has begun")
            return finish(answer, under: target)
        }
        let requested: Version = answer.document ?? .none
        guard let region = invocation[.region], region != before.region(of: before.primary) else {
            return tell(
                SwitchoverProgressReporter(before: before, target: target, requested: requested), answer)
        }
        if invocation.entry.id == .regionMove {
            return tell(RegionMoveProgressReporter(to: region, target: target, requested: requested), answer)
        }
        return tell(
            SwitchoverProgressReporter(before: before, target: target, requested: requested, region: region),
            answer)
    }

    private func tell(_ story: some PrimaryChangeReporter, _ answer: CommandAnswer) -> ExitCode {
        let (code, last) = watch(story)
        guard code == .done else { return code }
        // `region move` needs no summary, because the last line that `RegionMoveProgressReporter` prints
        // already names the new primary.
        if story is SwitchoverProgressReporter, !invocation.wantsJSON, let last { tellSummary(last) }
        return finish(answer, under: last?.primary)
    }

    /// Prints a line with the new primary's name and the write downtime. If the primary's events cannot be
    /// read, the line is printed without the downtime.
    private func tellSummary(_ report: StatusReport) {
        guard let primary = report.primary else { return }
        var events: [LoggedEvent] = []
        _ = conversation.ask(
            .events, [.node: primary], as: LoggedEvent.self, silence: Self.eventsTimeout,
            each: { event, _ in
                if let event { events.append(event) }
            })
        conversation.printLine(
            SwitchoverProgressReporter.summary(primary: primary, term: report.term, events: events))
    }

    /// Polls the status and prints the progress of a change of primary, until the change completes, is
    /// aborted or times out.
    ///
    /// - Returns: The exit code, and the final status if the change succeeded.
    private func watch(_ begun: some PrimaryChangeReporter) -> (code: ExitCode, last: StatusReport?) {
        var story = begun
        story.opening().forEach(conversation.printLine)
        let timeout = invocation[.region] == nil ? FailoverCommand.timeout : FailoverCommand.regionMoveTimeout
        let began = BootClock.now()
        var reminder = WaitReminder(timeout: timeout.wholeSeconds)
        var (poller, lastReason) = (StatusPoller(conversation), String?.none)
        func progresses(_ report: StatusReport) -> Bool { begun.progressing(in: report) != nil }
        let outcome = poller.wait(timeout, every: Self.pollInterval, progresses: progresses) {
            report -> (ExitCode, StatusReport?)? in
            if let report {
                story.see(report).forEach(conversation.printLine)
                let work = story.progressing(in: report).flatMap { member in
                    member.reason.map { "\(member.name): \($0)" }
                }
                lastReason = report.blockage?.reason ?? work ?? report.reason
                if story.isComplete { return (.done, report) }
                if story.wasAbandoned(report) {
                    let reason =
                        "the switchover was aborted, and \(report.primary ?? "no member") is primary; "
                    return (fail(.refused, reason + "`matriarch events` shows the reason"), nil)
                }
            }
            let waited = began.elapsed.wholeSeconds
            if let line = reminder.line(after: waited, reason: lastReason) { conversation.printLine(line) }
            return nil
        }
        let late =
            "the change of primary was not finished within \(timeout.wholeSeconds) s, but the "
            + "cluster keeps trying. Current state: "
        return outcome ?? (fail(poller.timeoutExitCode, late + (lastReason ?? "see `matriarch status`")), nil)
    }

    /// Ends the command successfully. With `--json`, the function prints the agent's reply, with its `target`
    /// set to `primary`.
    private func finish(_ answer: CommandAnswer, under primary: String?) -> ExitCode {
        var done = answer
        done.target = primary.map { MemberID($0) }
        return succeed(done, lines: [])
    }
}
