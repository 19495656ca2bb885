import Control
import Platform

/// Implements `matriarch events`, which prints the cluster's history.
struct EventsCommand: Subcommand {
    let conversation: AgentClient

    func run() -> ExitCode {
        let view = EventsView(screen: .current)
        // With `--follow` or `--all`, each event is printed as it arrives. Otherwise the whole history is
        // collected first, so that the events of each failover can be grouped into one entry.
        let comesAtOnce = invocation.has(.follow) || invocation.has(.all)
        var events: [LoggedEvent] = []
        let reply = conversation.ask(
            nil, conversation.agentArguments, as: LoggedEvent.self,
            silence: invocation.has(.follow) ? nil : .seconds(30),
            onLine: { CommandOutputRecorder.printToStderr($0 + "\n") }
        ) { event, json in
            if invocation.wantsJSON { return StandardOutput.write(json: json) }
            guard let event else { return }
            if comesAtOnce {
                StandardOutput.write(lines: view.lines(.event(event)))
            } else {
                events.append(event)
            }
        }
        // `ask` reports a reply without any value as unreadable. That is not an error here, because the
        // history may be empty.
        let code = reply.failure == AgentClient.unreadable ? .done : reply.then { _ in .done }
        StandardOutput.write(lines: HistoryEntry.folded(events).flatMap(view.lines))
        return code
    }
}
