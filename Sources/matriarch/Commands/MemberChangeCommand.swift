import Control
import Platform
import Supervision

/// `matriarch member remove|promote-voter|demote-voter`.
struct MemberChangeCommand: Subcommand {
    let conversation: Conversation
    /// Reads the operator's answer to a question; nil where there is no terminal to ask on.
    var terminal: (() -> String?)? = StandardInput.isTerminal ? { readLine() } : nil

    func remove() -> ExitCode {
        if let code = preliminaries() { return code }
        let code = ChangeCommand(conversation: conversation).run(closing: "\(name) is removed") { report in
            !report.members.isEmpty && !report.members.contains { $0.name == name }
        }
        if code == .done { knowledge.forEach(conversation.tell) }
        return code
    }

    /// What a removed machine still knows, and the commands that end that.
    private var knowledge: [String] {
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
        ChangeCommand(conversation: conversation).run(closing: "\(name) votes") { isVoter(in: $0) == true }
    }

    func demoteVoter() -> ExitCode {
        preliminaries()
            ?? ChangeCommand(conversation: conversation).run(closing: "\(name) is no longer a voter") {
                isVoter(in: $0) == false
            }
    }

    /// Carries out `--dry-run`, or asks before automatic failover ends.
    ///
    /// - Returns: the exit code; nil when the change is to be submitted.
    private func preliminaries() -> ExitCode? {
        let isDryRun = invocation.has(.dryRun)
        guard isDryRun || terminal != nil && !invocation.has(.yes) else { return nil }
        let question = [Flag.command: invocation.entry.name, .node: name]
        let reply = conversation.ask(.memberPreview, question, as: MemberPreview.self)
        guard let preview = reply.value else { return reply.failed() }
        let answer = preview.answer
        guard answer.verdict == .accepted else {
            return fail(
                answer.verdict == .tryAgain ? .tryAgain : .refused, answer.reason ?? Conversation.unreadable)
        }
        if isDryRun { return show(answer) }
        guard preview.endsFailover else { return nil }
        return confirm(answer.lines.map { "- \($0)\n" }.joined() + "This ends automatic failover. ")
    }

    private func show(_ plan: CommandAnswer) -> ExitCode {
        let isRemoval = invocation.entry.id == .memberRemove
        var lines = ["Would \(isRemoval ? "remove" : "demote") \(name):"]
        lines += plan.lines.map { "  \($0)" }
        if isRemoval { lines += knowledge }
        return succeed(plan, lines: lines + ["Nothing was changed"])
    }

    private func confirm(_ question: String) -> ExitCode? {
        Conversation.confirm(question) { terminal?() } ? nil : .refused
    }

    private var name: String { invocation[.node] ?? "" }

    /// Nil when the status does not list the member.
    private func isVoter(in report: StatusReport) -> Bool? {
        report.members.first { $0.name == name }?.voter
    }
}
