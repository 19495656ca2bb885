public import Consensus

/// What the guard reports about Postgres (protocol: The guard). The guard is the parent process of Postgres.
/// The agent *arms* the guard to let Postgres run as primary in one Raft term (the *epoch*), until a deadline
/// that the agent must keep renewing.
public struct GuardReport: Hashable, Codable, Sendable {
    /// The Raft term in which the guard currently allows Postgres to run as primary. It is nil if the guard
    /// allows no primary. The value stays set when Postgres exits.
    public var epoch: Term?
    public var deadline: Instant
    public var highestDisarmed: Term
    /// Whether any process of this Postgres still exists. The value false is proof that Postgres is dead.
    public var isPostgresAlive: Bool
    /// A description of how Postgres last exited without a request from the agent. It is used only for
    /// display.
    public var lastExit: String?
    /// Whether the postmaster's last exit was an error exit of its own, because it lost a child process or
    /// could not start.
    public var hasCrashed = false
    /// Whether the postmaster was last terminated by a signal that the guard did not send. Its child
    /// processes may still be running.
    public var wasKilled = false
    /// Whether Postgres processes still exist, but all of them have SIGKILL pending and so will never run
    /// their own code again.
    public var isKillPending = false
    /// The time at which the guard kills Postgres after it has suspended Postgres at `deadline`. It is nil if
    /// the guard kills Postgres at `deadline` instead of suspending it.
    public var suspensionEnd: Instant?
    /// Whether the guard has suspended all Postgres processes with SIGSTOP. `epoch` then stays set, but its
    /// deadline cannot be renewed.
    public var isSuspended = false
    /// The time until which Postgres was able to run under the lease that has expired: the deadline, or the
    /// start of a freeze of the whole machine. It is nil if no lease has expired, and is used only to report
    /// the downtime.
    public var ranUntil: Instant?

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
