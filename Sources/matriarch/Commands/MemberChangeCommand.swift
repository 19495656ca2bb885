import Control
import Platform
import Supervision

/// Implements `matriarch member remove|promote-voter|demote-voter`, which change the cluster's members and
/// voters.
struct MemberChangeCommand: Subcommand {
    let conversation: AgentClient
    var terminal = AgentClient.terminal

    func remove() -> ExitCode {
        if let code = preliminaries() { return code }
        let code = ClusterChangeRunner(conversation: conversation).run(closing: "\(name) is removed") {
            report in
            !report.members.isEmpty && !report.members.contains { $0.name == name }
        }
        if code == .done { retainedSecretsNotice.forEach(conversation.printLine) }
        return code
    }

    /// The lines of a notice that lists the secrets that a removed machine still has, and the commands that
    /// replace those secrets.
    private var retainedSecretsNotice: [String] {
        [
            "The removed machine keeps its data, the cluster secret, the key of the agents' certificate",
            "authority, the operator and replication passwords, and any secret in the access rules.",
            "Unless you trust or erase that machine, run these commands on a remaining member afterwards:",
            "matriarch secret rotate",
            "matriarch password rotate replication",
            "matriarch password rotate operator",
            "If `matriarch access show` lists LDAP or RADIUS passwords, change them on those servers "
                + "and in the rules",
        ]
    }

    func promoteVoter() -> ExitCode {
        ClusterChangeRunner(conversation: conversation).run(closing: "\(name) votes") {
            isVoter(in: $0) == true
        }
    }

    func demoteVoter() -> ExitCode {
        preliminaries()
            ?? ClusterChangeRunner(conversation: conversation).run(closing: "\(name) is no longer a voter") {
                isVoter(in: $0) == false
            }
    }

    /// Previews the change before it is submitted. With `--dry-run`, the function prints the plan.
    /// Otherwise it asks for confirmation if the change would make automatic failover impossible.
    ///
    /// - Returns: The exit code if the command ends here, or nil if the change should be submitted.
    private func preliminaries() -> ExitCode? {
        let isDryRun = invocation.has(.dryRun)
        guard isDryRun || !invocation.has(.yes) else { return nil }
        let question = [Flag.command: invocation.entry.name, .node: name]
        let reply = conversation.ask(.memberPreview, question, as: MemberCommandPreview.self)
        guard let preview = reply.value else { return reply.failed() }
        let answer = preview.answer
        guard answer.verdict == .accepted else {
            return fail(
                answer.verdict == .tryAgain ? .tryAgain : .refused, answer.reason ?? AgentClient.unreadable)
        }
        if isDryRun { return show(answer) }
        guard preview.endsFailover else { return nil }
        return confirm(answer.lines.map { "- \($0)\n" }.joined() + "This ends automatic failover. ")
    }

    private func show(_ plan: CommandAnswer) -> ExitCode {
        let isRemoval = invocation.entry.id == .memberRemove
        var lines = ["Would \(isRemoval ? "remove" : "demote") \(name):"]
        lines += plan.lines.map { "  \($0)" }
        if isRemoval { lines += retainedSecretsNotice }
        return succeed(plan, lines: lines + ["Nothing was changed"])
    }

    private func confirm(_ question: String) -> ExitCode? {
        AgentClient.confirm(question, answer: terminal) ? nil : .refused
    }

    private var name: String { invocation[.node] ?? "" }

    /// Returns whether the member that the command names is a voter, or nil if `report` does not list that
    /// member.
    private func isVoter(in report: StatusReport) -> Bool? {
        report.members.first { $0.name == name }?.voter
    }
}
