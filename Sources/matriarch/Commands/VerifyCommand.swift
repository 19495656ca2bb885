import Config
import Control
import FoundationEssentials
import Platform
import Postgres
import Supervision

/// `matriarch backup verify`.
struct VerifyCommand {
    let conversation: Conversation
    let configuration: Configuration

    func run() -> ExitCode {
        let meter = RestoreMeter(conversation)
        var last: VerifyNews?
        let code = conversation.ask(.backupVerify, conversation.agentArguments) { answer in
            guard case .data(let json) = answer,
                let news = try? JSONDecoder().decode(VerifyNews.self, from: Data(json))
            else { return }
            if news.member != last?.member { meter.tell("restore test on \(news.member)") }
            if let progress = news.progress { meter.show(progress) }
            if let refusal = news.refusal { meter.tell("\(news.member) gives up: \(refusal)") }
            last = news
        }
        meter.end()
        guard code == .done else { return code }
        guard let result = last?.result else {
            Transcript.complain("matriarch: \(Conversation.unreadable)\n")
            return .refused
        }
        if let failure = result.failure {
            Transcript.complain("matriarch: the restore test on \(result.member) failed: \(failure)\n")
            return .refused
        }
        if conversation.invocation.wantsJSON { StandardOutput.say(jsonOf: result) }
        conversation.tell(
            "verified: \(result.member) restored backup \(result.backup ?? "") and replayed WAL to "
                + "\(result.target ?? .zero)")
        return .done
    }
}
