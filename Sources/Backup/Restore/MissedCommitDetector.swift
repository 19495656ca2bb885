internal import Postgres
internal import Supervision

/// Detects commits that a point-in-time restore has missed because the timestamps in the WAL are out of
/// order.
///
/// Postgres stops recovery at the first transaction whose timestamp is after the target, even if that
/// timestamp came from a wrong clock. Later WAL can then still hold commits from before the target
/// (docs/internals/backup.md: The clock).
struct MissedCommitDetector {
    /// The amount by which timestamps may be out of order without indicating a wrong clock, in microseconds.
    /// Concurrent transactions are normally out of order by less than this.
    private static let jitter: Int64 = 1_000_000
    /// A safety margin, in microseconds. WAL is read until the timestamps have advanced by the time that was
    /// left until the target, plus this margin.
    private static let margin: Int64 = 10_000_000

    let target: RestoreTime
    /// The latest transaction timestamp seen so far that is not after the target.
    private var reached: RestoreTime
    /// The timestamp of the transaction at which Postgres stopped recovery; nil until the first transaction
    /// is read.
    private(set) var stop: RestoreTime?
    /// The first transaction since `reached` whose timestamp is after the target; nil if none has been read
    /// yet.
    private var beyond: (time: RestoreTime, position: LSN)?
    private var latest: RestoreTime?
    /// An LSN just after the last missed commit, so that a restore to this LSN includes the missed commits;
    /// nil if none was missed.
    private var further: LSN?
    private(set) var isDecided = false

    init(target: RestoreTime, lastRestored: RestoreTime) { (self.target, reached) = (target, lastRestored) }

    /// Processes the commit or abort record of one transaction. The records must be passed in WAL order,
    /// beginning with the one at which Postgres stopped.
    mutating func handleTransactionEnd(_ time: RestoreTime, at position: LSN) {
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
        // A wrong clock still runs at the right speed. So the distance between its timestamps shows when the
        // real time has passed the target, and no more WAL needs to be read.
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
