import Consensus

/// The state of a switchover (protocol: Switchover).
///
/// A command (`SwitchoverCommand.swift`), a shutdown or a full disk commits a `SwitchoverIntent`. The primary
/// then goes through the phases by the rules in `SwitchoverSteps.swift`, and releases its term to the target.
/// The target takes over as in any failover, and knows from `final` that it has all WAL.
struct Switchover: Sendable {
    enum Phase: Comparable, Sendable {
        /// Clients write on while a checkpoint runs.
        case checkpointing
        /// Clients write on while the target gets ready: its slots, its vote, its stream.
        case preparing
        /// New clients are held and Postgres stops. The switchover cannot be called off any more.
        case closed
        /// Postgres is dead. The guard is disarmed, and then the term is released.
        case stopped
    }

    /// The switchover that this primary is carrying out.
    struct Run: Sendable {
        let target: MemberID
        let startedAt: Instant
        /// When the checkpoints ended, or the target last came closer than it had been.
        fileprivate(set) var progressedAt: Instant
        /// The primary's position when the checkpoints ended.
        fileprivate(set) var checkpointedAt: LSN?
        fileprivate var leastLag = UInt64.max
        /// The checkpoints stayed long, or clients have written much since.
        fileprivate(set) var expectsSlowShutdown = false
        fileprivate(set) var phase = Phase.checkpointing
        /// Open sessions may go on until then at the latest.
        fileprivate(set) var drainsUntil: Instant?
        fileprivate var closedAt: Instant?
        fileprivate var drainMilliseconds: Int64 = 0

        var isClosed: Bool { phase >= .closed }
        var isStopped: Bool { phase == .stopped }
    }

    private(set) var run: Run?
    /// This leader has begun the intent in the document, so it does not begin it again.
    private(set) var hasTriedIntent = false
    /// When this member last proposed a switchover by itself. It outlives a term.
    private(set) var offeredAt: Instant?
    private(set) var abandonedAt: Instant?
    /// Where this primary's WAL ends. It is set only while the release is being sent.
    private(set) var finalOnRelease: Position?
    /// On the other members: where the WAL of a cleanly stopped primary ended, and the term that it released.
    private(set) var final: (term: Term, position: Position)?
    /// How long the primary of a term had held clients when it released that term, and when that was heard.
    private(set) var closing: (term: Term, times: ClosingTimes, at: Instant)?

    var isRunning: Bool { run != nil }
    var isClosed: Bool { run?.isClosed ?? false }
    var isStopped: Bool { run?.isStopped ?? false }

    mutating func offered(at now: Instant) { offeredAt = now }

    mutating func begin(to target: MemberID, at now: Instant) {
        run = Run(target: target, startedAt: now, progressedAt: now)
        hasTriedIntent = true
    }

    /// A checkpoint that failed only makes the stop longer.
    mutating func checkpointEnded(shortest: Duration?, position: LSN?, at now: Instant) {
        advance(to: .preparing)
        run?.progressedAt = now
        run?.checkpointedAt = position
        run?.expectsSlowShutdown = shortest ?? .zero > CheckpointRounds.bearable
    }

    mutating func checkpointBecameStale() { run?.expectsSlowShutdown = true }

    /// The time that idle sessions take to leave does not count against the target.
    mutating func preparingSessions(at now: Instant) { run?.progressedAt = now }

    /// Checkpoints that stayed long would not become shorter.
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

    /// For a release that does not wait for the stop's order, which tells how long the drain took.
    mutating func stopBegan(at time: Instant) {
        guard let closedAt = run?.closedAt else { return }
        run?.drainMilliseconds = max(0, (time - closedAt).milliseconds)
    }

    mutating func postgresStopped() { advance(to: .stopped) }
    mutating func abandon(at now: Instant) { (run, abandonedAt) = (nil, now) }

    /// - Parameter end: where the stopped Postgres says that its WAL ends.
    mutating func releasing(_ term: Term, walEnd end: Position?, at now: Instant) {
        guard let run else { return }
        finalOnRelease = end
        guard let closedAt = run.closedAt else { return }
        let stop = max(0, (now - closedAt).milliseconds - run.drainMilliseconds)
        closing = (term, ClosingTimes(drainMilliseconds: run.drainMilliseconds, stopMilliseconds: stop), now)
    }

    mutating func released() { finalOnRelease = nil }

    /// This member was elected, or has stepped down.
    mutating func leadershipChanged() { (run, hasTriedIntent) = (nil, false) }

    mutating func heardFinal(_ position: Position, releasing term: Term) { final = (term, position) }

    mutating func heard(_ times: ClosingTimes, releasing term: Term, at now: Instant) {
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
