internal import Glibc
internal import Platform
internal import Supervision

/// Slows a standby's attempts to get WAL while they keep failing, since Postgres logs each of them
/// (docs/internals/wal.md: The gate).
struct RetryPace {
    /// After so long without WAL, so many seconds between two attempts.
    private static let steps: [(after: Duration, seconds: Int)] = [(.seconds(3), 1), (.seconds(30), 5)]
    /// A stream that the upstream ends at once can be seen for a moment.
    private static let leastStream = Duration.milliseconds(500)

    private let instance: PostgresInstance
    private var moves: Int?
    private var failingSince: Instant?
    private var soundSince: Instant?
    /// What the file holds, where that is known. The inner nil is the managed value.
    private var written: Int??
    private var warning = ThrottledWarning()

    init(_ instance: PostgresInstance) { self.instance = instance }

    mutating func follow(_ report: PostgresReport) {
        guard [.primary, .standby, .starting].contains(report.state), let count = Gate.moveCount else {
            return
        }
        if count != moves { (moves, failingSince, written) = (count, nil, nil) }
        let now = BootClock.now()
        let waitsForWAL =
            report.state == .standby
            ? !report.streaming && (report.gate == .open || report.hasReplayedAll) : report.awaitsLog
        if waitsForWAL {
            (failingSince, soundSince) = (failingSince ?? now, nil)
        } else {
            let since = soundSince ?? now
            soundSince = since
            if now - since >= Self.leastStream { failingSince = nil }
        }
        let waited = now - (failingSince ?? now)
        let wanted = Self.steps.last { waited >= $0.after }?.seconds
        guard written != .some(wanted) else { return }
        do {
            guard let isChanged = try Gate(instance: instance).retry(every: wanted, since: count) else {
                return
            }
            if isChanged { try Postmaster.find(instance)?.signal(SIGHUP) }
            written = .some(wanted)
        } catch { warning.log("wal_retrieve_retry_interval can't be changed", [("error", "\(error)")]) }
    }
}
