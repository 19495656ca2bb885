import Consensus
import Control
import Platform
import Supervision

/// `matriarch failover`, and `matriarch region move`, which also moves the synchronous standbys and the
/// votes.
struct FailoverCommand: Subcommand {
    /// How long the command watches a switchover that makes no progress.
    private static let timeout = Timings.switchoverTimeout * 2
    /// A region move first moves standbys and votes, and may need a second attempt at promotion.
    private static let regionMoveTimeout = timeout * 2
    private static let listeningTime = Duration.seconds(3)
    /// How long the command waits for the events that contain the measured downtime.
    private static let eventsTimeout = Duration.seconds(5)
    private static let pollInterval = Duration.milliseconds(100)
    let conversation: Conversation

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
            return ForceCommand(conversation: conversation, before: before).run()
        }
        if let answer = moveUnderWay(before) { return follow(answer, from: before) }
        // A move that waited out another one's pause would undo it.
        let isSecondMove = invocation[.region] != nil && before.switchoverTo != nil
        let mayWait = invocation.entry.id != .regionMove && !isSecondMove
        let isWatched = mayWait && !invocation.has(.dryRun) && !invocation.has(.noWait) && !before.paused
        if before.primary == nil, isWatched {
            return conversation.lackOfPermission() ?? awaitSurvivor(before)
        }
        let (code, accepted) = conversation.askForChange(arguments(before))
        guard let accepted else {
            guard code == .tryAgain, isWatched, let now = poller.poll() else { return code }
            // The primary may have been lost a moment ago, and replaced since.
            return now.primary == nil || now.term > before.term ? awaitSurvivor(before) : code
        }
        return invocation.has(.dryRun) ? tellPlan(accepted) : follow(accepted.answer, from: before)
    }

    /// An agent that has just started knows of no primary until it has heard the other members.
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

    /// The arguments for the agent. A healthy primary needs no `--force`, but a target that is named with it
    /// may be in any region.
    private func arguments(_ before: StatusReport) -> Arguments {
        var arguments = conversation.agentArguments
        arguments[.noWait] = invocation[.noWait]
        guard arguments.removeValue(forKey: .force) != nil else { return arguments }
        let home = before.region(of: invocation[.to])
        if let home, home != before.primaryRegion { arguments[.region] = home }
        return arguments
    }

    /// Waits for the automatic failover while there is no primary. If the old primary comes back instead, it
    /// is asked for a switchover.
    func awaitSurvivor(_ before: StatusReport) -> ExitCode {
        let (code, last) = watch(SurvivorStory(before: before, isForced: invocation.has(.force)))
        guard code == .done, let last else { return code }
        let isThere = invocation[.to].map { $0 == last.primary } ?? (last.primary != before.primary)
        let isHome = invocation[.region].map { $0 == last.region(of: last.primary) } ?? true
        guard isThere, isHome else { return run() }
        conversation.tell("Failover complete")
        return finish(CommandAnswer(verdict: .accepted), under: last.primary)
    }

    /// The answer to follow if the same region move is already under way; nil otherwise.
    private func moveUnderWay(_ before: StatusReport) -> CommandAnswer? {
        guard let region = invocation[.region], !invocation.has(.dryRun),
            let target = before.switchoverTo, (invocation[.to] ?? target) == target,
            before.region(of: target) == region, before.region(of: before.primary) != region
        else { return nil }
        return CommandAnswer(verdict: .accepted, target: MemberID(target))
    }

    private func tellPlan(_ plan: Conversation.Accepted) -> ExitCode {
        if invocation.wantsJSON { StandardOutput.write(json: plan.json) }
        conversation.tell(plan.answer.target.map { "Would switch over to \($0):" } ?? "Would do nothing:")
        for line in plan.answer.lines { conversation.tell("  \(line)") }
        if let seconds = plan.answer.downtimeSeconds {
            conversation.tell("Writes would stop for about \(Duration.seconds(seconds).roughly)")
        }
        conversation.tell("Nothing was changed")
        return .done
    }

    private func follow(_ answer: CommandAnswer, from before: StatusReport) -> ExitCode {
        guard let target = answer.target?.name else {
            answer.lines.forEach(conversation.tell)
            if invocation.entry.id == .failover { conversation.tell("Failover complete") }
            return finish(answer, under: before.primary)
        }
        for line in answer.warnings { Transcript.complain(line + "\n") }
        if invocation.has(.noWait) {
            conversation.tell("Failover to \(target) has begun")
            return finish(answer, under: target)
        }
        let requested: Version = answer.document ?? .none
        guard let region = invocation[.region], region != before.region(of: before.primary) else {
            return tell(FailoverStory(before: before, target: target, requested: requested), answer)
        }
        if invocation.entry.id == .regionMove {
            return tell(RegionStory(to: region, target: target, requested: requested), answer)
        }
        return tell(
            FailoverStory(before: before, target: target, requested: requested, region: region), answer)
    }

    private func tell(_ story: some SwitchoverStory, _ answer: CommandAnswer) -> ExitCode {
        let (code, last) = watch(story)
        guard code == .done else { return code }
        // The story of `region move` has its own last line, which names the primary.
        if story is FailoverStory, !invocation.wantsJSON, let last { tellSummary(last) }
        return finish(answer, under: last?.primary)
    }

    /// Prints who is primary now. A failure to read the events only leaves the downtime out of that line.
    private func tellSummary(_ report: StatusReport) {
        guard let primary = report.primary else { return }
        var events: [LoggedEvent] = []
        _ = conversation.ask(
            .events, [.node: primary], as: LoggedEvent.self, silence: Self.eventsTimeout,
            each: { event, _ in
                if let event { events.append(event) }
            })
        conversation.tell(FailoverStory.summary(primary: primary, term: report.term, events: events))
    }

    /// - Returns: the status that ended the story, if it ended well.
    private func watch(_ begun: some SwitchoverStory) -> (code: ExitCode, last: StatusReport?) {
        var story = begun
        story.opening().forEach(conversation.tell)
        let timeout = invocation[.region] == nil ? FailoverCommand.timeout : FailoverCommand.regionMoveTimeout
        let began = BootClock.now()
        var reminder = WaitReminder(timeout: timeout.wholeSeconds)
        var (poller, lastReason) = (StatusPoller(conversation), String?.none)
        func progresses(_ report: StatusReport) -> Bool { begun.progressing(in: report) != nil }
        let outcome = poller.wait(timeout, every: Self.pollInterval, progresses: progresses) {
            report -> (ExitCode, StatusReport?)? in
            if let report {
                story.see(report).forEach(conversation.tell)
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
            if let line = reminder.line(after: waited, reason: lastReason) { conversation.tell(line) }
            return nil
        }
        let late =
            "the change of primary was not finished within \(timeout.wholeSeconds) s, but the "
            + "cluster keeps trying. Current state: "
        return outcome ?? (fail(poller.codeWhenLate, late + (lastReason ?? "see `matriarch status`")), nil)
    }

    /// With `--json`, prints the accepted answer with the resulting primary.
    private func finish(_ answer: CommandAnswer, under primary: String?) -> ExitCode {
        var done = answer
        done.target = primary.map { MemberID($0) }
        return succeed(done, lines: [])
    }
}
