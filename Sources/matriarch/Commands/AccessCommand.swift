import Control
import Platform
import Postgres
import Supervision

/// Implements `matriarch access set|show|check|reset`, which manage the cluster's pg_hba.conf rules.
struct AccessCommand: Subcommand {
    let conversation: AgentClient

    // MARK: Changing the rules

    /// Runs `access set`. This process reads the rule files, with the permissions of the user who runs the
    /// command, and sends their content to the agent in place of the FILE operand.
    func set() -> ExitCode {
        var request = invocation
        do {
            let path = { (word: String) in word == "-" ? "/dev/stdin" : word }
            let proposal = try AccessProposal(
                rulesPath: path(invocation[.file] ?? ""), identPath: invocation[.ident].map(path))
            request.arguments[.file] = try JSON.text(of: proposal)
        } catch { return fail(.refused, "\(error)") }
        return change(AgentClient(socketPath: conversation.socketPath, invocation: request))
    }

    func reset() -> ExitCode { change(conversation) }

    private func change(_ conversation: AgentClient) -> ExitCode {
        let isDryRun = invocation.has(.dryRun)
        if isDryRun || !invocation.has(.yes) {
            let (code, preview) = conversation.askForChange(
                conversation.agentArguments.merging([.dryRun: "true"]) { $1 })
            guard let preview else { return code }
            if isDryRun {
                conversation.show(preview)
                return .done
            }
            let warnings = preview.answer.warnings.map { $0 + "\n" }
            guard warnings.isEmpty || AgentClient.confirm(warnings.joined()) else { return .refused }
        }
        var away: [String] = []
        let closing = "The change is in force on all reachable members"
        let code = ClusterChangeRunner(conversation: conversation).run(closing: closing, isRepeatable: true) {
            report in
            away = report.security?.pending ?? []
            return !report.members.contains { $0.reachable && away.contains($0.name) }
        }
        if !away.isEmpty {
            let names = away.joined(separator: ", ")
            CommandOutputRecorder.printToStderr(
                "warning: the change is not in force yet on \(names). An unreachable member "
                    + "applies the change when it is back\n"
            )
        }
        return code
    }

    // MARK: Showing and checking the rules

    func show() -> ExitCode {
        conversation.show(AccessListing.self) { listing in
            StandardOutput.write(invocation.has(.maps) ? listing.ident : listing.rules)
            guard listing.isRedacted else { return }
            CommandOutputRecorder.printToStderr(
                "note: secrets and comments in the rules are shown only to root and the agent's user\n")
        }
    }

    func check() -> ExitCode {
        let reply = conversation.ask(nil, conversation.agentArguments, as: AccessDecision.self)
        return reply.then { decision in
            if invocation.wantsJSON { StandardOutput.write(json: reply.json ?? []) }
            let verdict = decision.allowed ? "allowed" : "refused"
            let place = decision.line.map { "line \($0)" } ?? "a rule that Matriarch adds itself"
            conversation.printLine(
                decision.text.map { "\(verdict) by \(place): \($0)" } ?? "refused: no line matches")
            if let remark = decision.remark { conversation.printLine(remark) }
            return decision.allowed ? .done : .refused
        }
    }
}
