import Consensus
import Control
import Platform
import Supervision

/// Implements `matriarch failover --force` and `matriarch quorum force`. Both commands can lose data, so they
/// first show what would be lost and ask for confirmation.
struct ForcedFailoverCommand: Subcommand {
    let conversation: AgentClient
    /// The cluster's status at the start of `failover --force`. It is nil for `quorum force`.
    var before: StatusReport?

    /// How long `failover --force` waits for an automatic failover that is already in progress.
    private static let timeout = Duration.seconds(20)
    private static let pollInterval = Duration.milliseconds(200)

    func run() -> ExitCode {
        var arguments = conversation.agentArguments
        arguments[.dryRun] = "true"
        var (code, plan) = plan(arguments)
        guard code == .done else { return code }
        guard let plan else { return follow() }
        if invocation.has(.dryRun) {
            for line in plan.answer.lines { conversation.printLine("- \(line)") }
            tell(plan, "Nothing was changed")
            return .done
        }
        guard conversation.isAgreed(to: plan.answer.lines) else { return .refused }
        arguments[.dryRun] = nil
        if let missing = plan.answer.without {
            arguments[.without] = missing.map(\.name).joined(separator: ",")
        }
        var done: AgentClient.AcceptedChange?
        (code, done) = conversation.askForChange(arguments)
        guard code == .done, let done else { return code }
        let hasBegun =
            "The forced \(before == nil ? "change of the quorum" : "failover") has started, and is "
            + "recorded in the cluster's history. `matriarch status` shows the progress"
        if invocation.has(.noWait) {
            tell(done, hasBegun)
            return .done
        }
        // A forced failover prints its JSON result later, in `follow`, when the new primary is known.
        if before == nil { tell(done, hasBegun) } else { conversation.printLine(hasBegun) }
        return follow()
    }

    /// Waits until a primary accepts writes, and returns the command's exit code.
    private func follow() -> ExitCode {
        if let before { return FailoverCommand(conversation: conversation).awaitAutomaticFailover(before) }
        return ClusterChangeRunner(conversation: conversation).watch(
            "The cluster accepts writes again", \.writable)
    }

    /// Sends the request as a dry run, to learn what the forced operation would lose. If a primary begins to
    /// accept writes in the meantime, the result is `done` without a plan.
    private func plan(_ arguments: Arguments) -> (code: ExitCode, accepted: AgentClient.AcceptedChange?) {
        let isWatched = before != nil && !invocation.has(.noWait) && !invocation.has(.dryRun)
        let end = Deadline.after(isWatched ? Self.timeout : .zero)
        var poller = StatusPoller(conversation)
        var hasTold = false
        while true {
            let isLast = end.isPast
            let answer = conversation.askForChange(arguments, willRetry: !isLast)
            if answer.code == .done || answer.code == .notPermitted { return answer }
            if isWatched, poller.poll()?.writable == true { return (.done, nil) }
            if isLast || answer.code != .tryAgain { return answer }
            if !hasTold {
                let seconds = Self.timeout.wholeSeconds
                conversation.printLine(
                    "Waiting up to \(seconds) s for the automatic failover that is under way")
                hasTold = true
            }
            Deadline.pause(Self.pollInterval)
        }
    }

    private func tell(_ accepted: AgentClient.AcceptedChange, _ closing: String) {
        guard invocation.wantsJSON else { return StandardOutput.write(closing + "\n") }
        StandardOutput.write(json: accepted.json)
    }
}
