@_exported public import Units

/// All timeouts and intervals of the election protocol, most of which derive from the lease duration
/// (protocol: Times). The lease is the leader's time-limited permission to run the primary, and the *guard*
/// is the process that stops the primary when the lease expires.
public struct Timings: Hashable, Sendable {
    /// The largest error in a clock's rate that the protocol tolerates, which is 0.1 %.
    public static let clockRateError = 0.001

    public let lease: Duration
    public let heartbeat: Duration
    /// How long a voter refuses to elect another leader after it has acknowledged a heartbeat.
    public let promise: Duration
    /// How long before the lease expires the guard starts to kill Postgres. The margin gives the guard time
    /// to wake up, kill the processes and reap them.
    public let killMargin: Duration
    /// How long before the lease expires a leader without a majority starts a fast shutdown of Postgres.
    public let shutdownMargin: Duration
    /// The period over which candidates spread their first election attempts, so that the attempts rarely
    /// collide.
    public let electionSpread: Duration
    /// How long a candidate delays its campaign for each member that is a better candidate.
    public let rankStep: Duration
    public let freezeTimeout: Duration
    /// In asynchronous mode, how long a new leader waits for further members to freeze (stop receiving WAL)
    /// after a majority has done so.
    public let freezeGrace: Duration
    public static let promoteTimeout = Duration.seconds(60)
    /// How long a switchover may go without progress in the steps before it holds clients. The other timeouts
    /// of a switchover derive from this value.
    public static let switchoverTimeout = Duration.seconds(30)

    /// How long the guard keeps a primary suspended (its processes stopped by SIGSTOP) after its deadline,
    /// before the guard kills it.
    public static let suspension = Duration.seconds(20)
    /// How long voters wait before they campaign after a network outage has ended, so that a suspended
    /// primary can campaign first. The value allows for ARP, which retries only once a second.
    public static let headStart = Duration.milliseconds(1500)

    /// The smallest acceptable `roundTripBudget`. A busy machine can use up a smaller budget through its own
    /// delays.
    public static let leastRoundTrip = Duration.milliseconds(50)

    public init(lease: Duration, heartbeat: Duration? = nil) {
        self.lease = lease
        self.heartbeat = heartbeat ?? lease.scaled(by: 0.1)
        promise = Timings.promise(of: lease)
        killMargin = lease.scaled(by: 0.15).clamped(to: .milliseconds(300)...(.milliseconds(750)))
        shutdownMargin = lease.scaled(by: 0.4).clamped(to: (killMargin + .milliseconds(250))...(.seconds(2)))
        electionSpread = lease.scaled(by: 0.2)
        rankStep = lease.scaled(by: 0.04)
        freezeTimeout = .seconds(2)
        freezeGrace = .milliseconds(300)
    }

    /// Returns how long a voter must refuse to elect another leader in order to outlast `lease` on the
    /// leader's clock, even if the voter's clock runs fast and the leader's runs slow.
    public static func promise(of lease: Duration) -> Duration {
        lease.scaled(by: 1 + 2 * clockRateError) + .milliseconds(20)
    }

    /// How long a member refuses to vote after it starts without remembering its last promise to a leader.
    /// Any forgotten promise has expired by the end of this wait.
    public var bootWait: Duration { promise }

    /// The longest heartbeat interval that this lease allows. With a longer interval, the lease could run out
    /// before the answers arrive.
    public var longestHeartbeat: Duration {
        max(lease.scaled(by: 0.1), (lease - shutdownMargin - Timings.leastRoundTrip) / 3)
    }

    /// Returns these timings with the heartbeat interval capped at `longestHeartbeat`. The cap is needed
    /// because a node's heartbeat setting may have been chosen for a longer lease than the cluster's current
    /// one.
    func withCappedHeartbeat() -> Timings {
        heartbeat <= longestHeartbeat ? self : Timings(lease: lease, heartbeat: longestHeartbeat)
    }

    /// How long a leader has to shut Postgres down before the guard starts to kill it.
    public var timeToStop: Duration { shutdownMargin - killMargin }

    /// How long the guard may take to suspend a primary. The rest of `killMargin` is reserved for killing
    /// Postgres if the suspension fails.
    public var timeToSuspend: Duration { killMargin / 2 }

    /// The longest round-trip time to a voter at which the leader can lose three heartbeats and still keep
    /// its primary running.
    public var roundTripBudget: Duration { lease - shutdownMargin - heartbeat * 3 }

    /// The time that an agent has to restart without losing its running primary. Four network round trips and
    /// two disk syncs after the restart must also fit into this time.
    public var agentRestartBudget: Duration { lease - killMargin - heartbeat }
}
