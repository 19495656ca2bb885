internal import Glibc
internal import Platform
internal import Supervision

/// Raises a standby's `wal_retrieve_retry_interval` while its attempts to get WAL keep failing, because
/// Postgres logs each attempt (docs/internals/wal.md: The gate).
struct WALRetryBackoff {
    /// The backoff schedule. When the standby has received no WAL for the time `after`, the retry interval
    /// becomes `seconds`.
    private static let steps: [(after: Duration, seconds: Int)] = [(.seconds(3), 1), (.seconds(30), 5)]
    /// How long the standby must stop waiting for WAL before the backoff is reset. A poll can see a stream
    /// for a moment even if the upstream closes that stream at once.
    private static let leastStream = Duration.milliseconds(500)

    private let instance: PostgresInstance
    private var moves: Int?
    private var failingSince: Instant?
    private var notWaitingSince: Instant?
    /// The retry interval, in seconds, that the settings file holds. The outer nil means that the value is
    /// unknown, and the inner nil means that the agent's normal value applies.
    private var written: Int??
    private var warning = ThrottledWarning()

    init(_ instance: PostgresInstance) { self.instance = instance }

    /// Adjusts the retry interval according to a new status report of Postgres.
    mutating func follow(_ report: PostgresReport) {
        guard [.primary, .standby, .starting].contains(report.state),
            let count = WALReceiverGate.settingsRewriteCount
        else {
            return
        }
        if count != moves { (moves, failingSince, written) = (count, nil, nil) }
        let now = BootClock.now()
        let waitsForWAL =
            report.state == .standby
            ? !report.streaming && (report.gate == .open || report.hasReplayedAll) : report.awaitsLog
        if waitsForWAL {
            (failingSince, notWaitingSince) = (failingSince ?? now, nil)
        } else {
            let since = notWaitingSince ?? now
            notWaitingSince = since
            if now - since >= Self.leastStream { failingSince = nil }
        }
        let waited = now - (failingSince ?? now)
        let wanted = Self.steps.last { waited >= $0.after }?.seconds
        guard written != .some(wanted) else { return }
        do {
            guard let isChanged = try WALReceiverGate(instance: instance).retry(every: wanted, since: count)
            else {
                return
            }
            if isChanged { try Postmaster.find(instance)?.signal(SIGHUP) }
            written = .some(wanted)
        } catch { warning.log("wal_retrieve_retry_interval can't be changed", [("error", "\(error)")]) }
    }
}
