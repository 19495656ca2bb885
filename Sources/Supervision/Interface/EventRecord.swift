public import Consensus

/// One entry of the event history that `matriarch events` prints.
public struct EventRecord: Hashable, Codable, Sendable {
    /// The severity of an event.
    public enum Level: String, Hashable, Codable, Sendable {
        case info = "info"
        case notice = "notice"
        case warning = "warning"
        case alarm = "alarm"
    }

    public var at: Instant
    public var term: Term
    public var member: MemberID
    /// One of `EventKind.allRawValues`. It is a string because another release may record kinds that this
    /// release does not know.
    public var kind: String
    public var level: Level
    public var text: String
    /// The name of the rule in the agent's decision table that caused the event. It is nil if no rule did.
    public var rule: String?
    /// The phases of a failover, each with its duration. It is empty for events that have no phases.
    public var phases: [Phase]
    /// The reason why the member became the primary. It is set on the event that a primary has begun to
    /// accept writes, and on the event `downtime` that follows with that primary's first commit.
    public var cause: TakeoverCause?
    /// The previous primary. It is set only on the event that a primary has begun to accept writes.
    public var former: MemberID?
    /// The write downtime that has just ended. It is set on the event `downtime`. The event that a primary
    /// has begun to accept writes has the downtime up to that moment.
    public var outage: Outage?
    /// The alarm to which the event belongs, if any. An event of level `alarm` raises that alarm, and an
    /// event of a lower level clears it.
    public var alarm: Problem.Key?

    /// The reason why a member began to accept writes as the primary.
    public enum TakeoverCause: String, Hashable, Codable, CaseIterable, Sendable {
        case founded = "founded"
        case switchover = "switchover"
        /// The previous Raft leader stopped responding.
        case leaderLost = "leader-lost"
        /// The previous primary stepped down, because its Postgres died, hung or could not complete writes.
        case givenUp = "given-up"
        /// The primary's Postgres died and was restarted on the same member.
        case postgresEnded = "postgres-ended"
        /// The same primary accepts writes again after its agent, or a majority of the voters, was
        /// unavailable for a while.
        case returned = "returned"
    }

    /// One phase of a failover or switchover, with its duration.
    public struct Phase: Hashable, Codable, Sendable {
        public var name: String
        public var milliseconds: Double

        /// The name of the phase for display. `name` is the milestone that ends the phase, such as "elected".
        /// The label is the activity that took the time, such as "election".
        public var label: String { Self.labels[name] ?? name }

        private static let labels = [
            "drained": "draining", "stopped": "shutdown", "detected": "detection", "elected": "election",
            "frozen": "stopping replication", "promoted": "promotion", "open": "opening for writes",
        ]
    }

    public init(
        at: Instant, term: Term, member: MemberID, kind: String, level: Level, text: String,
        rule: String? = nil,
        phases: [Phase] = []
    ) {
        self.at = at
        self.term = term
        self.member = member
        self.kind = kind
        self.level = level
        self.text = text
        self.rule = rule
        self.phases = phases
    }

    public func isOf(_ kind: EventKind) -> Bool { self.kind == kind.rawValue }
}
