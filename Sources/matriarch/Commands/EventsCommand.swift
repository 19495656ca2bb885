import Control
import Platform

/// `matriarch events`.
struct EventsCommand: Subcommand {
    let conversation: Conversation

    func run() -> ExitCode {
        let view = EventsView(screen: .current)
        // Events are folded into stories only when the history is complete.
        let comesAtOnce = invocation.has(.follow) || invocation.has(.all)
        var events: [LoggedEvent] = []
        let reply = conversation.ask(
            nil, conversation.agentArguments, as: LoggedEvent.self,
            silence: invocation.has(.follow) ? nil : .seconds(30), onLine: { Transcript.complain($0 + "\n") }
        ) { event, json in
            if invocation.wantsJSON { return StandardOutput.write(json: json) }
            guard let event else { return }
            if comesAtOnce {
                StandardOutput.write(lines: view.lines(.event(event)))
            } else {
                events.append(event)
            }
        }
        // There may be no event at all.
        let code = reply.failure == Conversation.unreadable ? .done : reply.then { _ in .done }
        StandardOutput.write(lines: HistoryEntry.folded(events).flatMap(view.lines))
        return code
    }
}
