import Consensus

/// A member's in-memory state of a switchover (docs/internals/switchover.md: Switchover).
///
/// A command (`SwitchoverCommand.swift`), a shutdown or a full disk commits a switchover request, the
/// `SwitchoverIntent`, to the cluster document. The rules in `SwitchoverSteps.swift` then take the primary
/// through the phases, and the primary finally *releases* its term: it gives up the Raft leadership in favour
/// of the target. The target is promoted as in any failover, and knows from `final` that it has all WAL.
struct Switchover: Sendable {
    /// The phases that the old primary goes through, in order.
    enum Phase: Comparable, Sendable {
        /// A checkpoint is running. Clients can still write.
        case checkpointing
        /// The target is being prepared: it needs copies of the logical slots, a vote and a replication
        /// stream. Clients can still write.
        case preparing
        /// New clients must wait, and Postgres is being stopped. The switchover is now abandoned only
        /// if a required `FinalFlush` fails.
        case closed
        /// Postgres has stopped. Next the agent withdraws the permission to run a primary from
        /// matriarch-guard, the parent process of Postgres, and then gives up the Raft leadership.
        case stopped
    }

    /// The progress of the switchover that this primary is carrying out.
    struct ActiveSwitchover: Sendable {
        let target: MemberID
        let startedAt: Instant
        /// The last time that the preparation made progress: the checkpoints finished, idle sessions were
        /// being moved, or the target's lag reached a new minimum.
        fileprivate(set) var progressedAt: Instant
        /// The primary's LSN when the checkpoints finished, or nil if they have not finished or the LSN is
        /// unknown.
        fileprivate(set) var checkpointedAt: LSN?
        fileprivate var leastLag = UInt64.max
        /// Whether the shutdown checkpoint is expected to be slow, because the earlier checkpoints stayed
        /// slow or clients have written a lot of WAL since then.
        fileprivate(set) var expectsSlowShutdown = false
        /// Whether a required `FinalFlush` has failed, so that Postgres was left running.
        fileprivate(set) var hasUnsentCommits = false
        fileprivate(set) var phase = Phase.checkpointing
        /// The latest time until which open sessions may continue. Nil while new clients are still accepted,
        /// or if `drain_timeout` is zero.
        fileprivate(set) var drainsUntil: Instant?
        fileprivate var closedAt: Instant?
        fileprivate var drainMilliseconds: Int64 = 0

        var isClosed: Bool { phase >= .closed }
        var isStopped: Bool { phase == .stopped }
    }

    private(set) var run: ActiveSwitchover?
    /// Whether this leader has already started the switchover that the cluster document requests. This keeps
    /// the leader from starting an abandoned switchover again.
    private(set) var hasTriedIntent = false
    /// When this member last proposed a switchover without an operator's command, or nil if it never has. The
    /// value is kept across Raft terms.
    private(set) var offeredAt: Instant?
    private(set) var abandonedAt: Instant?
    /// The position where this primary's WAL ends, for the message in which it gives up the leadership. It is
    /// nil except while that message is being sent.
    private(set) var finalOnRelease: WALPosition?
    /// The position where the WAL of a cleanly stopped primary ended, and the Raft term that this old primary
    /// gave up. The other members learn it from the old primary's last message. Nil if no recent switchover
    /// is known.
    private(set) var final: (term: Term, position: WALPosition)?
    /// How long the old primary had blocked clients when it gave up the Raft term `term`, and when this
    /// member learned of it. Nil if no switchover is known.
    private(set) var closing: (term: Term, times: SwitchoverPauseTimes, at: Instant)?

    var isRunning: Bool { run != nil }
    var isClosed: Bool { run?.isClosed ?? false }
    var isStopped: Bool { run?.isStopped ?? false }

    mutating func offered(at now: Instant) { offeredAt = now }

    mutating func begin(to target: MemberID, at now: Instant) {
        run = ActiveSwitchover(target: target, startedAt: now, progressedAt: now)
        hasTriedIntent = true
    }

    /// Moves on to the phase `preparing` after the checkpoints. The switchover continues even if a checkpoint
    /// failed, because that only makes the shutdown take longer.
    mutating func checkpointEnded(shortest: Duration?, position: LSN?, at now: Instant) {
        advance(to: .preparing)
        run?.progressedAt = now
        run?.checkpointedAt = position
        run?.expectsSlowShutdown = shortest ?? .zero > CheckpointRepeatPolicy.longestAcceptableShutdown
    }

    mutating func checkpointBecameStale() { run?.expectsSlowShutdown = true }

    /// Counts the moving of idle sessions off the primary as progress, so that the time it takes does not
    /// count towards the timeout for the target.
    mutating func preparingSessions(at now: Instant) { run?.progressedAt = now }

    /// Returns to the phase `checkpointing`, unless a slow shutdown is already expected. Checkpoints that
    /// stayed slow would not get faster by being repeated.
    mutating func repeatCheckpoint() {
        if run?.phase == .preparing, run?.expectsSlowShutdown == false { run?.phase = .checkpointing }
    }

    mutating func targetLags(by bytes: UInt64, at now: Instant) {
        guard let least = run?.leastLag, bytes < least else { return }
        run?.leastLag = bytes
        run?.progressedAt = now
    }

    mutating func closeClients(drainingUntil end: Instant?, at now: Instant) {
        advance(to: .closed)
        run?.drainsUntil = end
        run?.closedAt = now
    }

    mutating func drained(in time: Duration) { run?.drainMilliseconds += time.milliseconds }

    /// Records the time from blocking new clients until the start of the shutdown at `time` as the time spent
    /// draining sessions. This is needed when the leadership may be given up before the stop operation has
    /// finished and reported the drain time.
    mutating func stopBegan(at time: Instant) {
        guard let closedAt = run?.closedAt else { return }
        run?.drainMilliseconds = max(0, (time - closedAt).milliseconds)
    }

    mutating func finalFlushFailed() { run?.hasUnsentCommits = true }
    mutating func postgresStopped() { advance(to: .stopped) }
    mutating func abandon(at now: Instant) { (run, abandonedAt) = (nil, now) }

    /// Records the final WAL position and the timings that this primary announces when it gives up the Raft
    /// term `term`.
    ///
    /// - Parameter end: The position where the WAL of the stopped Postgres ends, or nil if it is not known.
    mutating func releasing(_ term: Term, walEnd end: WALPosition?, at now: Instant) {
        guard let run else { return }
        finalOnRelease = end
        guard let closedAt = run.closedAt else { return }
        let stop = max(0, (now - closedAt).milliseconds - run.drainMilliseconds)
        closing = (
            term, SwitchoverPauseTimes(drainMilliseconds: run.drainMilliseconds, stopMilliseconds: stop), now
        )
    }

    mutating func released() { finalOnRelease = nil }

    /// Forgets the running switchover. It is called when this member is elected leader or steps down.
    mutating func leadershipChanged() { (run, hasTriedIntent) = (nil, false) }

    mutating func heardFinal(_ position: WALPosition, releasing term: Term) { final = (term, position) }

    mutating func heard(_ times: SwitchoverPauseTimes, releasing term: Term, at now: Instant) {
        if closing?.term != term { closing = (term, times, now) }
    }

    mutating func committed(_ entry: Entry<ClusterDocument>) {
        if entry.document.switchover == nil { hasTriedIntent = false }
        if let final, final.term + 1 < entry.version.term { forgetFinal() }
    }

    mutating func forgetFinal() { final = nil }

    private mutating func advance(to phase: Phase) {
        if let current = run?.phase, current < phase { run?.phase = phase }
    }

    func checkInvariants(isLeader: Bool) {
        invariant(
            isLeader || run == nil,
            "a switchover is running on a member that is not the leader")
        invariant(
            run?.drainsUntil == nil || isClosed,
            "a switchover is waiting for sessions to finish, but still accepts new "
                + "clients")
        invariant(
            finalOnRelease == nil,
            "the final WAL position is set, but no handover of the leadership is "
                + "under way")
    }
}
