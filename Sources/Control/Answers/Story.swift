internal import FoundationEssentials
internal import Supervision

/// How a member came to be the open primary: what of the history belongs together, folded into one.
public struct Story: Hashable, Codable, Sendable {
    /// The opening itself, with its cause and phases.
    public var opening: LoggedEvent
    /// What went before it and came of it, oldest first.
    public var events: [LoggedEvent]

    /// The sum of the opening's phases.
    public var milliseconds: Double { opening.phases.reduce(0) { $0 + $1.milliseconds } }

    /// Such as `5600 ms without writes`; nil where writes have not stopped.
    public var downtime: String? {
        // The phases that an agent before release 0.5 has recorded may be only the end of the outage.
        guard opening.downtime != nil || ![.founded, .returned].contains(opening.cause) else { return nil }
        let isLowerBound = opening.downtime?.isLowerBound ?? (opening.cause != .switchover)
        let length = Story.length(opening.downtime.map { Double($0.milliseconds) } ?? milliseconds)
        return "\(isLowerBound ? "at least " : "")\(length) without writes"
    }

    public static func length(_ milliseconds: Double) -> String {
        let whole = Int(milliseconds.rounded())
        return whole < 10_000 ? "\(whole) ms" : "\(whole / 1000).\(whole % 1000 / 100) s"
    }

    /// The former primary; nil when there was none, or it was the same member.
    public var former: String? { opening.former }

    /// In one sentence.
    public var text: String {
        let new = opening.node
        let old = former == new ? nil : former
        let takes = old.map { "\(new) took over from \($0)" } ?? "\(new) became primary"
        if let reason = opening.downtime?.reason { return "\(takes): \(reason)" }
        switch opening.cause {
        case .founded where opening.phases.contains { $0.name == "promoted" }:
            return "\(new) became primary: the standby cluster was promoted"
        case .founded: return "\(new) bootstrapped the cluster and is primary"
        case .switchover: return "\(takes) in a switchover"
        case .leaderLost: return "\(takes): \(old ?? "the primary") stopped responding"
        case .givenUp: return "\(takes): \(failure ?? "the primary stepped down")"
        case .postgresEnded: return "\(new) restarted Postgres: \(failure ?? "it had exited")"
        case .returned: return "\(new) resumed as primary after an interruption"
        case nil: return opening.text
        }
    }

    /// The failure that cost the former primary its role, as its own events describe it.
    private var failure: String? {
        let kinds: [EventKind] = [.postgresHung, .stateUnwritten, .postgresEnded, .fenced, .stopping]
        let told = events.filter { $0.node == former || $0.node == opening.node }
        return kinds.lazy.compactMap { kind in told.last { $0.isOf(kind) }?.text }.first
            .map { String($0.split(separator: Problem.remedyMark).first ?? "") }
    }
}

/// The history as people read it.
public enum HistoryEntry: Hashable, Sendable {
    case event(LoggedEvent)
    case story(Story)

    /// An opening is looked back from for this much more than its phases tell: clocks of two nodes differ.
    private static let slack = 2.0
    /// Routine that follows an opening is part of its story for so long, in seconds.
    private static let aftermath = 30.0

    /// Folds what belongs to one opening together. What calls for a person is also left where it was.
    public static func folded(_ events: [LoggedEvent]) -> [HistoryEntry] {
        let times = events.map(\.seconds)
        var stories: [Int: Story] = [:]
        var owner = [Int?](repeating: nil, count: events.count)
        for (index, opening) in events.enumerated() where opening.isOf(.open) && opening.cause != nil {
            stories[index] = Story(opening: opening, events: [])
            guard let time = times[index] else { continue }
            let length = opening.phases.reduce(0) { $0 + $1.milliseconds } / 1000
            for (other, event) in events.enumerated() where owner[other] == nil && stories[other] == nil {
                guard let there = times[other], there >= time - length - slack else { continue }
                let isStep = event.isRoutine && !event.isOf(.open) && event.term == opening.term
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
    /// What an operator changed, and what became of data, settings or sessions beside a takeover.
    private static let weighty: [EventKind] = [
        .note, .settings, .reinit, .memberLeaving, .failoverLoopOver, .scheduled, .sessionsMoved,
        .clusterDemoted, .clusterPromoted, .memberStopped, .resolved,
    ]

    /// Whether the event can be left out when a takeover went well.
    public var isRoutine: Bool {
        (level == "info" || level == "notice") && alarm == nil && !Self.weighty.contains(where: isOf)
    }

    /// Since 1970; nil when the time can't be read.
    public var seconds: Double? {
        let style = Date.ISO8601FormatStyle(includingFractionalSeconds: true)
        return (try? style.parse(time))?.timeIntervalSince1970
    }

    /// The histories of several nodes as one, by time; where clocks may be to blame, by term.
    public static func merged(_ histories: [[LoggedEvent]]) -> [LoggedEvent] {
        var rest = histories.map { history in history.map { ($0, $0.seconds ?? 0) }[...] }
        var merged: [LoggedEvent] = []
        while let earliest = rest.compactMap({ $0.first?.1 }).min() {
            // Term 0 is of a node that knew of no cluster yet: it says nothing about the others.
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

    /// Two synchronized clocks differ by fewer seconds than this.
    private static let clockError = 1.0

    private static func key(_ head: (LoggedEvent, Double)?, _ least: UInt64) -> (UInt64, Double, String) {
        guard let (event, time) = head else { return (.max, 0, "") }
        return (max(event.term, least), time, event.node)
    }
}
