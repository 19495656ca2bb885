import Backup
import Control
import Supervision

/// Implements `matriarch backup verify`, which has a member run a test restore, and prints the test's
/// progress and result.
struct BackupVerifyCommand: Subcommand {
    let conversation: AgentClient

    func run() -> ExitCode {
        let meter = RestoreProgressPrinter(conversation)
        var member: String?
        let reply = conversation.ask(
            nil, conversation.agentArguments, as: RestoreTestProgress.self,
            each: { news, _ in
                guard let news else { return }
                if news.member != member { meter.tell("restore test on \(news.member)") }
                if let progress = news.progress { meter.show(progress) }
                if let refusal = news.refusal {
                    meter.tell("\(news.member) could not complete the restore test: \(refusal)")
                }
                member = news.member
            })
        meter.end()
        guard let result = reply.value?.result else {
            return reply.then { _ in fail(.refused, AgentClient.unreadable) }
        }
        if let failure = result.failure {
            return fail(.refused, "the restore test on \(result.member) failed: \(failure)")
        }
        let line =
            "verified: \(result.member) restored backup \(result.backup ?? "") and replayed WAL to "
            + "\(result.target ?? .zero)"
        return succeed(result, lines: [line])
    }
}
