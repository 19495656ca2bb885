import Consensus

/// Requests from operators and signals that this node has not finished.
struct Requests: Sendable {
    /// A restart of this member's Postgres, which is answered when Postgres is back.
    struct Restart: Sendable {
        enum Asker: Hashable, Sendable {
            case request(RequestID)
            case forwarded(UInt64, Channel)
        }

        enum Phase: Sendable { case checkpointing, readyToStop, stopOrdered }

        /// How long the start may take, after the stop's own timeout, before the asker is told to look later.
        static let timeout = Duration.seconds(30)
        /// The asking node waits longer, so that the member's own answer comes first.
        static let forwardTimeout = Duration.seconds(60)

        let asker: Asker
        let since: Instant
        fileprivate(set) var progressedAt: Instant
        fileprivate(set) var phase: Phase
    }

    /// When this many forwarded commands are waiting, further ones are told to try again.
    private static let forwardLimit = 64

    private(set) var restart: Restart?
    /// When this node was first told to shut down.
    private(set) var stoppingSince: Instant?
    /// Commands whose answer another node owes.
    private var forwarded: [(request: RequestID, id: UInt64, until: Instant, worker: MemberID?)] = []
    private var nextID: UInt64 = 1
    /// Requests that the agent repeats after `tryAgain`. It records that answer itself if it gives up.
    private var repeated: [RequestID] = []

    mutating func willBeRepeated(_ request: RequestID) { repeated.append(request) }

    mutating func takeRepeated(_ request: RequestID) -> Bool {
        repeated.firstIndex(of: request).map { repeated.remove(at: $0) } != nil
    }

    /// - Parameter worker: the member that answers only when its work is done.
    /// - Returns: the id that the answer will bear; nil when too many commands are waiting.
    mutating func forward(_ request: RequestID, until: Instant, worker: MemberID? = nil) -> UInt64? {
        guard forwarded.count < Self.forwardLimit else { return nil }
        defer { nextID += 1 }
        forwarded.append((request, nextID, until, worker))
        return nextID
    }

    mutating func answered(id: UInt64) -> RequestID? {
        forwarded.firstIndex { $0.id == id }.map { forwarded.remove(at: $0).request }
    }

    var workers: [MemberID] { forwarded.compactMap(\.worker) }

    mutating func wait(for worker: MemberID, until: Instant) {
        for index in forwarded.indices where forwarded[index].worker == worker {
            forwarded[index].until = until
        }
    }

    /// - Returns: the requests whose answer did not come in time.
    mutating func expire(at now: Instant) -> [RequestID] {
        defer { forwarded.removeAll { $0.until <= now } }
        return forwarded.filter { $0.until <= now }.map(\.request)
    }

    mutating func restartAsked(by asker: Restart.Asker, phase: Restart.Phase, at now: Instant) {
        invariant(restart == nil, "a restart was requested while another restart was still in progress")
        restart = Restart(asker: asker, since: now, progressedAt: now, phase: phase)
    }

    mutating func restartProgressed(at now: Instant) { restart?.progressedAt = now }

    /// A checkpoint that failed only makes the stop longer.
    mutating func checkpointEnded(begun: Instant) {
        if let asked = restart, asked.phase == .checkpointing, begun >= asked.since {
            restart?.phase = .readyToStop
        }
    }

    /// - Returns: whether this is the stop that a restart has waited for.
    mutating func stopOrdered() -> Bool {
        guard restart?.phase == .readyToStop, stoppingSince == nil else { return false }
        restart?.phase = .stopOrdered
        return true
    }

    mutating func restartAnswered() { restart = nil }
    mutating func shutdownAsked(at now: Instant) { stoppingSince = stoppingSince ?? now }
}
