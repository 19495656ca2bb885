internal import FoundationEssentials
internal import Supervision

/// A summary of one takeover, such as a failover or a switchover, in which a member began to accept writes as
/// the primary. The summary groups all events of the cluster's history that belong to the takeover.
public struct TakeoverSummary: Hashable, Codable, Sendable {
    /// The kinds of event that say why a primary stopped, with the most informative first.
    fileprivate static let failureKinds: [EventKind] = [
        .postgresHung, .stateUnwritten, .postgresEnded, .fenced, .stopping,
    ]

    /// The event that records when the new primary began to accept writes. This event contains the takeover's
    /// cause and the duration of each phase.
    public var opening: LoggedEvent
    /// The other events of the takeover, from before and after `opening`, oldest first.
    public var events: [LoggedEvent]

    /// The total duration of the takeover's phases, in milliseconds.
    public var milliseconds: Double { opening.phases.reduce(0) { $0 + $1.milliseconds } }

    /// The write downtime as text, such as `5600 ms without writes`. It is nil if the takeover did not
    /// interrupt writes.
    public var downtime: String? {
        // Agents older than release 0.5 record no downtime, so the sum of the phases is used instead. Those
        // phases may cover only the end of the outage.
        guard opening.downtime != nil || ![.founded, .returned].contains(opening.cause) else { return nil }
        let isLowerBound = opening.downtime?.isLowerBound ?? (opening.cause != .switchover)
        let length = TakeoverSummary.length(opening.downtime.map { Double($0.milliseconds) } ?? milliseconds)
        return "\(isLowerBound ? "at least " : "")\(length) without writes"
    }

    public static func length(_ milliseconds: Double) -> String {
        let whole = Int(milliseconds.rounded())
        return whole < 10_000 ? "\(whole) ms" : "\(whole / 1000).\(whole % 1000 / 100) s"
    }

    /// The name of the former primary. It is nil if there was no primary before, or if the same member was
    /// the primary.
    public var former: String? { opening.former }

    /// One sentence that says which member became the primary, and why.
    public var text: String {
        let new = opening.node
        let old = former == new ? nil : former
        let takes = old.map { "\(new) took over from \($0)" } ?? "\(new) became primary"
        let reason = opening.downtime?.reason
        switch opening.cause {
        case .founded where opening.phases.contains { $0.name == "promoted" }:
            return "\(new) became primary: the standby cluster was promoted"
        case .founded: return "\(new) bootstrapped the cluster and is primary"
        case .switchover: return "\(takes) in a switchover"
        case .leaderLost: return "\(takes): \(reason ?? "\(old ?? "the primary") stopped responding")"
        case .givenUp: return "\(takes): \(reason ?? failure ?? "the primary stepped down")"
        case .postgresEnded: return "\(new) restarted Postgres: \(reason ?? failure ?? "it had exited")"
        case .returned:
            return "\(new) resumed as primary" + (reason.map { ": \($0)" } ?? " after an interruption")
        case nil: return opening.text
        }
    }

    /// A description of the failure that stopped the former primary, taken from that member's events before
    /// the takeover. It is nil if those events record no failure.
    private var failure: String? {
        // In the new primary's term, the former primary only stops Postgres in order to rejoin.
        let earlier = events.filter { event in
            event.node == former ?? opening.node
                && (event.term < opening.term || event.term == opening.term && event.node == opening.node)
        }
        return Self.failureKinds.lazy.compactMap { kind in earlier.last { $0.isOf(kind) }?.text }.first
            .map { String($0.split(separator: Problem.remedyMark).first ?? "") }
    }
}

/// One entry in the output of `matriarch events`: either a single event, or the summary of a takeover, in
/// which a member became the primary.
public enum HistoryEntry: Hashable, Sendable {
    case event(LoggedEvent)
    case story(TakeoverSummary)

    /// The number of seconds by which the search for a takeover's events starts earlier than the takeover's
    /// first phase. The margin is needed because the clocks of two nodes differ.
    private static let slack = 2.0
    /// The number of seconds after a new primary begins to accept writes during which routine events still
    /// count as part of the takeover.
    private static let aftermath = 30.0

    /// Groups the events of each takeover into one `TakeoverSummary`. An event that is not routine, such as a
    /// warning, also remains a separate entry, so that the operator does not miss it.
    public static func folded(_ events: [LoggedEvent]) -> [HistoryEntry] {
        let times = events.map(\.seconds)
        var stories: [Int: TakeoverSummary] = [:]
        var owner = [Int?](repeating: nil, count: events.count)
        for (index, opening) in events.enumerated() where opening.isOf(.open) && opening.cause != nil {
            stories[index] = TakeoverSummary(opening: opening, events: [])
            guard let time = times[index] else { continue }
            let length = opening.phases.reduce(0) { $0 + $1.milliseconds } / 1000
            for (other, event) in events.enumerated() where owner[other] == nil && stories[other] == nil {
                guard let there = times[other], there >= time - length - slack else { continue }
                // A failure of the new primary begins the next takeover, and is no step of this one.
                let isNextFailure =
                    event.node == opening.node && TakeoverSummary.failureKinds.contains(where: event.isOf)
                let isStep =
                    event.isRoutine && !event.isOf(.open) && event.term == opening.term && !isNextFailure
                if other < index || isStep && there <= time + aftermath { owner[other] = index }
            }
        }
        for (index, event) in events.enumerated() {
            if let story = owner[index] { stories[story]?.events.append(event) }
        }
        return events.indices.compactMap { index in
            if let story = stories[index] { return .story(story) }
            return owner[index] != nil && events[index].isRoutine ? nil : .event(events[index])
        }
    }
}

extension LoggedEvent {
    /// The kinds of event that are never hidden in the summary of a takeover. They record an operator's
    /// changes, or what happened to data, settings or sessions.
    private static let nonRoutineKinds: [EventKind] = [
        .note, .settings, .reinit, .memberLeaving, .failoverLoopOver, .scheduled, .sessionsMoved,
        .clusterDemoted, .clusterPromoted, .memberStopped, .resolved, .downtime,
    ]

    /// Whether the event is a routine step, which the history may hide inside the summary of a successful
    /// failover or switchover.
    public var isRoutine: Bool {
        (level == "info" || level == "notice") && alarm == nil && !Self.nonRoutineKinds.contains(where: isOf)
    }

    /// The time of the event in seconds since 1970, or nil if `time` cannot be parsed.
    public var seconds: Double? {
        let style = Date.ISO8601FormatStyle(includingFractionalSeconds: true)
        return (try? style.parse(time))?.timeIntervalSince1970
    }

    /// Merges the event histories of several nodes into one list, ordered by time. Events that are so close
    /// together that clock skew could have swapped them are ordered by Raft term instead.
    public static func merged(_ histories: [[LoggedEvent]]) -> [LoggedEvent] {
        var rest = histories.map { history in withWholeDowntimes(history).map { ($0, $0.seconds ?? 0) }[...] }
        var merged: [LoggedEvent] = []
        while let earliest = rest.compactMap({ $0.first?.1 }).min() {
            // A node records term 0 while it does not know a cluster yet, so that term says nothing about the
            // order relative to other nodes' events.
            let near = rest.indices.filter { (rest[$0].first?.1 ?? .infinity) <= earliest + clockError }
            let terms = near.compactMap { rest[$0].first?.0.term }.filter { $0 > 0 }
            let next = near.min { left, right in
                key(rest[left].first, terms.min() ?? 0) < key(rest[right].first, terms.min() ?? 0)
            }
            guard let next, let event = rest[next].popFirst() else { break }
            merged.append(event.0)
        }
        return merged
    }

    /// Moves the record of each takeover's downtime into the event of that takeover's opening, so that every
    /// screen shows the same figure. The opening's own figure ends before the primary's first commit.
    ///
    /// - Parameter history: The events of one node, oldest first.
    private static func withWholeDowntimes(_ history: [LoggedEvent]) -> [LoggedEvent] {
        var events: [LoggedEvent] = []
        for event in history {
            if event.isOf(.downtime), event.cause != nil,
                let opening = events.lastIndex(where: { $0.isOf(.open) && $0.term == event.term })
            {
                events[opening].downtime = event.downtime
            } else {
                events.append(event)
            }
        }
        return events
    }

    /// The largest difference that is expected between the synchronized clocks of two nodes, in seconds.
    private static let clockError = 1.0

    private static func key(_ head: (LoggedEvent, Double)?, _ least: UInt64) -> (UInt64, Double, String) {
        guard let (event, time) = head else { return (.max, 0, "") }
        return (max(event.term, least), time, event.node)
    }
}
