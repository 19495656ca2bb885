import Consensus
import Control
import Supervision

/// Submits a change that the agent accepts at once, then polls the status until it shows the change.
struct ChangeCommand: Subcommand {
    let conversation: Conversation
    /// How long to watch before the rest is left to the cluster.
    var timeout = Duration.seconds(60)
    /// Prints the accepted change in place of the agent's answer.
    var show: ((CommandAnswer) -> Void)?
    /// Reads from a status why the accepted change can't be made after all.
    var failure: (StatusReport) -> String? = { _ in nil }

    /// - Parameters:
    ///   - isDone: whether a status shows that the change is made.
    ///   - closing: the line that is printed when the change is made.
    ///   - isRepeatable: whether the request may be sent again after a change of leader. A change that only
    ///     the old leader knew of is lost, and the status does not show that.
    func run(closing: String?, isRepeatable: Bool = false, _ isDone: (StatusReport) -> Bool) -> ExitCode {
        let (code, accepted) = conversation.askForChange(conversation.agentArguments)
        guard let accepted else { return code }
        if let show { show(accepted.answer) } else { conversation.show(accepted) }
        if invocation.has(.noWait) { return .done }
        var wanted = accepted.answer.document
        return follow(closing) { report in
            // The agent here may be a heartbeat behind the leader.
            guard let version = wanted, let told = report.document, told >= version else { return nil }
            if let why = failure(report) { return fail(.refused, why) }
            guard isRepeatable, told.term > version.term else { return isDone(report) ? .done : nil }
            let (code, again) = conversation.askForChange(conversation.agentArguments, willRetry: true)
            // `askForChange` has printed the reason.
            if code == .refused { return .refused }
            wanted = again?.answer.document ?? version
            return nil
        }
    }

    func watch(_ closing: String, _ isDone: (StatusReport) -> Bool) -> ExitCode {
        follow(closing) { isDone($0) ? .done : nil }
    }

    /// - Parameter outcome: what a status says of how the change ended; nil while it goes on.
    private func follow(_ closing: String?, _ outcome: (StatusReport) -> ExitCode?) -> ExitCode {
        var (poller, told) = (StatusPoller(conversation), String?.none)
        let code = poller.wait(timeout, every: .milliseconds(200)) { report -> ExitCode? in
            if let code = report.flatMap(outcome) { return code }
            if let progress = report.flatMap(progress), progress != told {
                told = progress
                conversation.tell(progress)
            }
            return nil
        }
        if code == .done, let closing { conversation.tell(closing) }
        let late =
            "the change was not complete within \(timeout.wholeSeconds) s, but the cluster keeps "
            + "trying. "
        let state = told.map { "Last known state of \($0). " } ?? ""
        return code ?? fail(poller.codeWhenLate, "\(late)\(state)See `matriarch status`")
    }

    /// The state of the member that the command names.
    private func progress(_ report: StatusReport) -> String? {
        guard let name = invocation[.node],
            let line = report.members.first(where: { $0.name == name })
        else { return nil }
        return "\(name): \(line.state.rawValue)" + (line.reason.map { ", \($0)" } ?? "")
    }
}
