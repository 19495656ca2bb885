internal import Postgres
internal import Supervision

/// Finds the commits that a restore to a time has missed. Postgres stops at the first transaction that is
/// dated after the target, also if a wrong clock has dated it (docs/internals/backup.md: The clock).
struct CommitOrder {
    /// In microseconds. Concurrent transactions are out of order by less.
    private static let jitter: Int64 = 1_000_000
    /// So much more WAL is read than the time that was left until the target, in microseconds.
    private static let margin: Int64 = 10_000_000

    let target: RestoreTime
    /// The newest time that is not after the target.
    private var reached: RestoreTime
    /// The transaction at which Postgres stopped.
    private(set) var stop: RestoreTime?
    /// The first one since `reached` that is dated after the target.
    private var beyond: (time: RestoreTime, position: LSN)?
    private var latest: RestoreTime?
    /// A restore to this position has the missed commits.
    private var further: LSN?
    private(set) var isDecided = false

    init(target: RestoreTime, lastRestored: RestoreTime) { (self.target, reached) = (target, lastRestored) }

    /// Takes the ends of transactions in the order of the WAL, from the one at which Postgres stopped.
    mutating func take(_ time: RestoreTime, at position: LSN) {
        if isDecided { return }
        let newest = max(latest ?? time, time)
        (stop, latest) = (stop ?? time, newest)
        if time <= target {
            guard newest.microseconds - time.microseconds > Self.jitter else { return }
            (reached, beyond, further) = (max(reached, time), nil, LSN(position.bytes + 1))
            return
        }
        let first = beyond ?? (time, position)
        beyond = first
        // A wrong clock runs as fast as a right one, so it tells when the target has truly passed.
        let left = target.microseconds - reached.microseconds
        isDecided = abs(time.microseconds - first.time.microseconds) > left + Self.margin
    }

    var warning: String? {
        guard let further, let stop else { return nil }
        return
            "some transactions dated before the target, \(target), were not restored. The restore stopped "
            + "early, at a transaction dated \(stop), because a primary's clock "
            + "was wrong. To include the missing transactions, "
            + "restore again with --to-lsn \(beyond?.position ?? further)"
    }
}
