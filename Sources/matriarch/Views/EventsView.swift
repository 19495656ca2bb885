import Control
import Supervision

/// Formats the entries of `matriarch events`, which are single events and summaries of failovers and
/// switchovers.
struct EventsView {
    let screen: TerminalFormatter

    func lines(_ entry: HistoryEntry) -> [String] {
        switch entry {
        case .event(let event):
            let text = "\(event.kind): \(event.text)" + phases(event, opening: " [", closing: "]")
            return screen.wrap(paint(text, event.level), behind: heading(event))
        case .story(let story):
            let first = screen.wrap(screen.paint(story.text, .strong), behind: heading(story.opening))
            guard !story.opening.phases.isEmpty else { return first }
            let indent = String(repeating: " ", count: heading(story.opening).count)
            let total = story.downtime ?? "\(TakeoverSummary.length(story.milliseconds)) in total"
            return first
                + screen.wrap(total + phases(story.opening, opening: ": ", closing: ""), behind: indent)
        }
    }

    private func heading(_ event: LoggedEvent) -> String {
        "\(event.time)  \(event.node)  term \(event.term)  "
    }

    private func phases(_ event: LoggedEvent, opening: String, closing: String) -> String {
        if event.phases.isEmpty { return "" }
        let phases = event.phases.map { "\($0.label) \(TakeoverSummary.length($0.milliseconds))" }
        return opening + phases.joined(separator: ", ") + closing
    }

    private func paint(_ text: String, _ level: String) -> String {
        switch level {
        case "alarm": screen.paint(text, .bad)
        case "warning": screen.paint(text, .warning)
        default: text
        }
    }
}
