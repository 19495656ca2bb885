import Consensus

/// Tracks the unfinished requests that this node has received from operators or through signals: a restart of
/// Postgres, a shutdown, and commands that were forwarded to other members.
struct PendingRequests: Sendable {
    /// A requested restart of this member's Postgres. The request is answered when Postgres is running again.
    struct RestartRequest: Sendable {
        /// Where the answer must be sent: to a local client, or to the member that forwarded the command.
        enum Requester: Hashable, Sendable {
            case request(RequestID)
            case forwarded(UInt64, InboundLinkID)
            /// The agent restarts Postgres of its own accord, and nobody waits for an answer.
            case agent
        }

        enum Phase: Sendable { case checkpointing, readyToStop, stopOrdered }

        /// The time, in addition to the stop timeout, that a restart may go without progress. After that, the
        /// requester is told that Postgres is not back yet.
        static let timeout = Duration.seconds(30)
        /// The time, in addition to the stop timeout, that a node waits for the answer to a restart that it
        /// forwarded. It is longer than `timeout`, so that the restarting member's own answer arrives first.
        static let forwardTimeout = Duration.seconds(60)

        let asker: Requester
        let since: Instant
        fileprivate(set) var progressedAt: Instant
        fileprivate(set) var phase: Phase
    }

    /// The maximum number of forwarded commands that may be waiting for an answer. Further commands get the
    /// answer `tryAgain`.
    private static let forwardLimit = 64

    private(set) var restart: RestartRequest?
    /// The time at which this node was first asked to shut down; nil if it has not been asked.
    private(set) var stoppingSince: Instant?
    /// The commands that this node has forwarded to another member and that have not been answered yet.
    private var forwarded: [(request: RequestID, id: UInt64, until: Instant, worker: MemberID?)] = []
    private var nextID: UInt64 = 1
    /// The requests that the agent retries automatically after the answer `tryAgain`. `Node` records no event
    /// for that answer, because the agent records one itself if it stops retrying.
    private var repeated: [RequestID] = []

    mutating func willBeRepeated(_ request: RequestID) { repeated.append(request) }

    mutating func takeRepeated(_ request: RequestID) -> Bool {
        repeated.firstIndex(of: request).map { repeated.remove(at: $0) } != nil
    }

    /// Registers a command that is about to be forwarded to another member.
    ///
    /// - Parameter worker: The member that executes the command, if it answers only after finishing the work.
    /// - Returns: The ID that the answer will carry, or nil if too many commands are already waiting.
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

    /// Removes and returns the forwarded requests that were not answered before their deadline.
    mutating func expire(at now: Instant) -> [RequestID] {
        defer { forwarded.removeAll { $0.until <= now } }
        return forwarded.filter { $0.until <= now }.map(\.request)
    }

    mutating func restartAsked(
        by asker: RestartRequest.Requester, phase: RestartRequest.Phase, at now: Instant
    ) {
        invariant(restart == nil, "a restart was requested while another restart was still in progress")
        restart = RestartRequest(asker: asker, since: now, progressedAt: now, phase: phase)
    }

    mutating func restartProgressed(at now: Instant) { restart?.progressedAt = now }

    /// Lets a pending restart proceed to stopping Postgres, if the finished checkpoint began after the
    /// restart was requested. The checkpoint need not have succeeded, because a failed checkpoint only makes
    /// the shutdown slower.
    mutating func checkpointEnded(begun: Instant) {
        if let asked = restart, asked.phase == .checkpointing, begun >= asked.since {
            restart?.phase = .readyToStop
        }
    }

    /// Notes that the agent has begun to stop Postgres. Returns whether this stop is part of a requested
    /// restart.
    mutating func stopOrdered() -> Bool {
        guard restart?.phase == .readyToStop, stoppingSince == nil else { return false }
        restart?.phase = .stopOrdered
        return true
    }

    mutating func restartAnswered() { restart = nil }
    mutating func shutdownAsked(at now: Instant) { stoppingSince = stoppingSince ?? now }
}
