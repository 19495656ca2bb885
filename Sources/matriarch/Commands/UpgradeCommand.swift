import Control
import FoundationEssentials
import Platform
import Postgres
import Supervision

/// `matriarch upgrade --dry-run`.
struct UpgradeCommand {
    let conversation: Conversation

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
        if conversation.invocation.wantsJSON { StandardOutput.say(jsonOf: report) }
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
            Transcript.complain("matriarch: the upgrade has obstacles; nothing was changed\n")
            return .refused
        }
        conversation.tell("no member found an obstacle; nothing was changed")
        return .done
    }
}
