public import Consensus

/// One line of the history that `matriarch events` shows.
public struct EventRecord: Hashable, Codable, Sendable {
    public enum Level: String, Hashable, Codable, Sendable {
        case info = "info"
        case notice = "notice"
        case warning = "warning"
        case alarm = "alarm"
    }

    public var at: Instant
    public var term: Term
    public var member: MemberID
    /// The raw value of an `EventKind`. It stays text, because another release may know other kinds.
    public var kind: String
    public var level: Level
    public var text: String
    /// The rule that decided, when one did.
    public var rule: String?
    /// The phases of a failover with their durations.
    public var phases: [Phase]
    /// On the event that a primary has opened: why the member took up the role.
    public var cause: Cause?
    /// On the same event: the previous primary.
    public var former: MemberID?
    /// On the same event.
    public var outage: Outage?
    /// The alarm that begins with this event, or at a lower level ends with it.
    public var alarm: Problem.Key?

    public enum Cause: String, Hashable, Codable, CaseIterable, Sendable {
        case founded = "founded"
        case switchover = "switchover"
        /// The previous leader fell silent.
        case leaderLost = "leader-lost"
        /// The previous primary gave up the role: its Postgres died, hung, or could not be written to.
        case givenUp = "given-up"
        /// Postgres died and was restarted on the same member.
        case postgresEnded = "postgres-ended"
        /// The same primary resumes after its agent, or the majority, was away for a while.
        case returned = "returned"
    }

    public struct Phase: Hashable, Codable, Sendable {
        public var name: String
        public var milliseconds: Double

        /// The name for people. A phase is recorded under the name of what ends it, and shown as what took
        /// the time.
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
