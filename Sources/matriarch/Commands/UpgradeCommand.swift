import Control
import FoundationEssentials
import Platform
import Postgres
import Supervision

/// `matriarch upgrade --dry-run`.
struct UpgradeCommand {
    let conversation: Conversation

    /// The keys of every refusal, beside the findings.
    private struct Refusal: Encodable {
        let failure: CommandFailure
        let report: UpgradeReport

        func encode(to encoder: any Encoder) throws {
            try failure.encode(to: encoder)
            try report.encode(to: encoder)
        }
    }

    func run() -> ExitCode {
        if conversation.invocation.arguments["dry-run"] != nil {
            conversation.tell("the members check the upgrade; with many tables that takes minutes")
        }
        var answer: UpgradeReport?
        let code = conversation.ask(.upgrade, conversation.agentArguments, silence: nil) { piece in
            guard case .data(let json) = piece else { return }
            answer = try? JSONDecoder().decode(UpgradeReport.self, from: Data(json))
        }
        guard code == .done else { return code }
        guard let report = answer else {
            Transcript.complain("matriarch: \(Conversation.unreadable)\n")
            return .refused
        }
        for finding in report.findings {
            let kind = finding.severity == .alarm ? "obstacle" : finding.severity.rawValue
            conversation.tell("\(kind) on \(finding.node): \(finding.text)")
            if let remedy = finding.remedy { conversation.tell("  remedy: \(remedy)") }
        }
        if let seconds = report.seconds {
            conversation.tell(
                "pg_upgrade --link took \((seconds * 10).rounded() / 10) s on a copy of the schema")
        }
        guard report.obstacles.isEmpty else {
            let reason = "the upgrade has obstacles; nothing was changed"
            if conversation.invocation.wantsJSON {
                StandardOutput.say(
                    jsonOf: Refusal(failure: CommandFailure(.refused, reason: reason), report: report))
            }
            Transcript.complain("matriarch: \(reason)\n")
            return .refused
        }
        if conversation.invocation.wantsJSON { StandardOutput.say(jsonOf: report) }
        conversation.tell("no member found an obstacle; nothing was changed")
        return .done
    }
}
