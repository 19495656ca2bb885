public import Consensus

/// What the guard reports about Postgres (protocol: The guard).
public struct GuardReport: Hashable, Codable, Sendable {
    /// The epoch that the guard is armed for; nil when disarmed. The death of Postgres does not disarm it.
    public var epoch: Term?
    public var deadline: Instant
    public var highestDisarmed: Term
    /// False is proof of death: no process of this Postgres is left.
    public var isPostgresAlive: Bool
    /// How Postgres ended when the agent had not asked for that. For display only.
    public var lastExit: String?
    /// The postmaster last ended by itself and with an error: it lost a process, or could not start.
    public var hasCrashed = false
    /// The postmaster last ended by a signal that the guard did not send. Its children may be left.
    public var wasKilled = false
    /// Postgres is alive, but every process of it has SIGKILL pending and never runs its own code again.
    public var isDoomed = false
    /// When a Postgres that is suspended at the deadline is killed; nil if it is killed at the deadline.
    public var suspensionEnd: Instant?
    /// The guard has stopped all processes. The epoch counts as armed, and can't be renewed.
    public var isSuspended = false

    public init(
        epoch: Term?, deadline: Instant, highestDisarmed: Term, isPostgresAlive: Bool,
        lastExit: String? = nil
    ) {
        self.epoch = epoch
        self.deadline = deadline
        self.highestDisarmed = highestDisarmed
        self.isPostgresAlive = isPostgresAlive
        self.lastExit = lastExit
    }
}
