import Control
import FoundationEssentials
import Platform
import Supervision

/// `matriarch checks [NODE] [--now]`.
struct ChecksCommand {
    let conversation: Conversation

    init(_ conversation: Conversation) { self.conversation = conversation }

    func run() -> ExitCode {
        let (checks, code, complaint) = ask(conversation.agentArguments)
        if let complaint { Transcript.complain("matriarch: \(complaint)\n") }
        guard let checks else { return code }
        if conversation.invocation.wantsJSON {
            StandardOutput.say(jsonOf: checks)
        } else {
            StandardOutput.say(
                ChecksView(checks: checks, screen: .current).lines.joined(separator: "\n") + "\n")
        }
        return checks.allSatisfy(\.isPassing) ? .done : .refused
    }

    /// Errors are returned, not printed.
    func ask(_ arguments: [String: String]) -> (checks: [MemberCheck]?, code: ExitCode, complaint: String?) {
        let (json, code, complaint) = conversation.answer(to: .checks, arguments)
        guard code == .done else { return (nil, code, complaint) }
        let checks = json.flatMap { try? JSONDecoder().decode([MemberCheck].self, from: Data($0)) }
        return checks == nil ? (nil, .refused, Conversation.unreadable) : (checks, .done, nil)
    }
}
