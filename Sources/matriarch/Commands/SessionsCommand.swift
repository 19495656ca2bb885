import Control

/// Implements `matriarch sessions`, which lists the primary's sessions with the clients' real addresses.
struct SessionsCommand: Subcommand {
    let conversation: AgentClient

    func run() -> ExitCode {
        var pages: [SessionListPage?] = []
        let reply = conversation.ask(as: SessionListPage.self, each: { page, _ in pages.append(page) })
        guard reply.code == .done else { return reply.failed() }
        guard !pages.contains(nil) else { return fail(.refused, AgentClient.unreadable) }
        let list = SessionList(pages.compactMap(\.self))
        succeed(list, lines: list.table)
        if invocation.wantsJSON { return .done }
        for (node, why) in list.unanswered.sorted(by: <) {
            warn("could not list the clients of \(node): \(why)")
        }
        return .done
    }
}
