import Config
import Control
import Platform

struct SessionsCommand {
    let conversation: Conversation
    let configuration: Configuration

    func run() -> ExitCode {
        var pages: [SessionPage?] = []
        let reply = conversation.ask(as: SessionPage.self, each: { page, _ in pages.append(page) })
        guard reply.code == .done else { return reply.failed() }
        guard !pages.contains(nil) else { return fail(.refused, Conversation.unreadable) }
        let list = SessionList(pages.compactMap(\.self))
        if conversation.invocation.wantsJSON {
            StandardOutput.write(jsonOf: list)
            return .done
        }
        StandardOutput.write(list.table.joined(separator: "\n") + "\n")
        for (node, why) in list.unanswered.sorted(by: <) {
            warn("the clients of \(node) are unknown: \(why)")
        }
        return .done
    }
}
