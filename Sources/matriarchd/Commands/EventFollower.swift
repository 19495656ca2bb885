import Control

/// The state of one client of `matriarch events`: its filter, and the events that it has already received.
struct EventFollower {
    /// The size above which `seen` is pruned. Pruning drops the events that their own node no longer reports,
    /// because those can't arrive again.
    static let seenLimit = 10_000

    /// The node whose events are wanted; nil for all nodes.
    let node: String?
    /// The earliest time of the events to send, as a prefix of an ISO 8601 time.
    let since: String
    private(set) var seen: Set<LoggedEvent> = []

    /// Returns whether the event matches the filter and has not been sent yet, and records it as sent.
    mutating func isNews(_ event: LoggedEvent) -> Bool {
        event.time >= since && (node == nil || event.node == node) && seen.insert(Self.key(event)).inserted
    }

    /// Returns the event without its downtime, which is completed after the event was first recorded.
    private static func key(_ event: LoggedEvent) -> LoggedEvent {
        var event = event
        event.downtime = nil
        return event
    }

    /// Returns the events that must be sent to the client, and records them as sent.
    ///
    /// - Parameter gathered: all events that the members which answered still report.
    mutating func news(in gathered: [LoggedEvent]) -> [LoggedEvent] {
        let news = gathered.filter { isNews($0) }
        if seen.count > Self.seenLimit {
            let (told, heard) = (Set(gathered.map(Self.key)), Set(gathered.map(\.node)))
            seen = seen.filter { told.contains($0) || !heard.contains($0.node) }
        }
        return news
    }
}
