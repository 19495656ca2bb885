import Backup
import Platform
import Postgres

/// Formats the progress messages that `matriarch backup create` prints while it waits for the backup.
struct BackupProgressFormatter {
    /// Whether the output goes to a terminal. On a terminal, the percentage is updated in place. Otherwise a
    /// new line is printed for every 10 percent.
    let isTerminal: Bool
    private var last: BackupProgress?
    private var copyingSince: (time: Int64, percent: Int)?

    init(isTerminal: Bool) { self.isTerminal = isTerminal }

    /// Returns the text to print for a new progress report. The text is empty if nothing visible has changed
    /// since the previous report.
    ///
    /// - Parameter now: The current time in seconds, which is used to estimate the remaining time.
    mutating func text(for progress: BackupProgress, at now: Int64) -> String {
        let (before, step) = (last, isTerminal ? 1 : 10)
        last = progress
        let isSameStage = before?.stage == progress.stage && before?.member == progress.member
        if !isSameStage { copyingSince = (now, progress.percent) }
        guard
            !isSameStage
                || (progress.stage == .copying && progress.percent / step != (before?.percent ?? 0) / step)
        else { return "" }
        let rewrite =
            isTerminal && before?.stage == .copying && isSameStage ? TerminalFormatter.control("A", "2K") : ""
        return rewrite + line(for: progress, at: now) + "\n"
    }

    private func line(for progress: BackupProgress, at now: Int64) -> String {
        let member = progress.member ?? "the primary"
        switch progress.stage {
        case .withoutPrimary: return "Waiting for a primary, which will then run the backup"
        case .queued: return "Waiting for another backup to finish on \(member)"
        case .starting: return "Starting the backup on \(member)"
        case .copying:
            return "Copying files on \(member): \(progress.percent)%" + timeLeft(progress.percent, at: now)
        case .finishing: return "Waiting for the backup's WAL to be archived"
        case .failed: return "The backup failed"
        case .done:
            let done = "Backup \(progress.label ?? "") is complete"
            guard let backup = progress.backup else { return done }
            let sizes = "\(backup.bytes.byteSize) of data, \(backup.storedBytes.byteSize) stored"
            let errors = "\nWARNING: the backup contains pages with wrong checksums; check the primary's disk"
            return "\(done): \(backup.kind.rawValue), \(sizes)" + (backup.hasErrors ? errors : "")
        }
    }

    private func timeLeft(_ percent: Int, at now: Int64) -> String {
        guard let since = copyingSince, now - since.time >= 3, percent > since.percent else { return "" }
        let left = (now - since.time) * Int64(100 - percent) / Int64(percent - since.percent)
        return left < 120 ? ", about \(left) s left" : ", about \(left / 60) min left"
    }
}
