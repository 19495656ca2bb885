internal import Supervision

/// Drains the clients and stops Postgres (docs/internals/switchover.md: Stopping).
struct Stop {
    /// The guard kills what is left of Postgres after this time.
    let bound: Duration
    /// How long clients may take to finish their transactions first.
    let draining: Duration
    /// The application names of standbys that need not receive the end of the WAL.
    let leavingBehind: [String]

    /// - Returns: the logical slots as a primary left them; nil for a standby, and when they are not known.
    func run(in context: OperationContext) throws -> SlotReport? {
        if draining > .zero { Drain(context: context).drain(within: draining) }
        return try SlotPositions(context: context).keepingSlotPositions {
            try Shutdown(context: context).stop(bound, leavingBehind: leavingBehind)
        }
    }
}
