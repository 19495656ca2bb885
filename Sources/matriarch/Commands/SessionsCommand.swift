import Config
import Control
import FoundationEssentials
import Platform

struct SessionsCommand {
    let conversation: Conversation
    let configuration: Configuration

    func run() -> ExitCode {
        var pages: [SessionPage?] = []
        let code = conversation.ask(.sessions) { answer in
            guard case .data(let json) = answer else { return }
            pages.append(try? JSONDecoder().decode(SessionPage.self, from: Data(json)))
        }
        guard code == .done else { return code }
        guard !pages.contains(nil) else {
            Transcript.complain("matriarch: \(Conversation.unreadable)\n")
            return .refused
        }
        let list = SessionList(pages.compactMap(\.self))
        if conversation.invocation.wantsJSON {
            StandardOutput.say(jsonOf: list)
            return .done
        }
        StandardOutput.say(list.table.joined(separator: "\n") + "\n")
        for (node, why) in list.unanswered.sorted(by: <) {
            Transcript.complain("matriarch: the clients of \(node) are unknown: \(why)\n")
        }
        return .done
    }
}
