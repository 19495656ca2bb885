import Backup
import Platform
import Postgres
import Supervision

/// Formats the output of `matriarch backup list` for one backup repository.
struct BackupListView {
    let report: BackupListReport
    let now: Int64

    private var hasVersions: Bool { report.backups.contains { $0.major != report.major } }

    var lines: [String] {
        if let why = report.unreadable { return ["WARNING: \(report.repository) can't be read: \(why)"] }
        let parts = [["Repository \(report.repository). Times are in UTC."], backups, spans, notes]
        return Array(parts.filter { !$0.isEmpty }.joined(separator: [""]))
    }

    private var backups: [String] {
        guard !report.backups.isEmpty else { return ["There is no backup yet, so nothing can be restored."] }
        let rows = report.backups.map { backup in
            [
                backup.label, backup.kind.rawValue, BackupTimeFormatter.time(backup.ended),
                "\(backup.timeline)",
                "\(backup.stop)", backup.bytes.byteSize, backup.storedBytes.byteSize,
                Self.state(of: backup),
            ] + (hasVersions ? [backup.major.map(String.init) ?? ""] : [])
        }
        let head = ["BACKUP", "TYPE", "ENDED", "TIMELINE", "LSN", "SIZE", "STORED", "STATE"]
        return TextTable.lines([head + (hasVersions ? ["MAJOR"] : [])] + rows)
    }

    private static func state(of backup: BackupCatalog.Backup) -> String {
        if !backup.isOnHistory { return "has changes discarded in a failover" }
        if !backup.isRestorable { return "its WAL is missing" }
        if backup.isBroken == true { return "its files are missing or damaged" }
        return backup.hasErrors ? "has damaged pages" : "ok"
    }

    private var spans: [String] {
        report.spans.map {
            "Can be restored to any time between \(BackupTimeFormatter.time($0.from.time)) and "
                + "\(BackupTimeFormatter.time($0.to.time)) (LSN \($0.from.lsn) to \($0.to.lsn), timeline "
                + "\($0.timeline)"
                + (hasVersions ? ", PostgreSQL \($0.major ?? 0))" : ")")
        } + report.gaps.map { "Gap: \($0)" }
    }

    private var notes: [String] {
        var lines: [String] = []
        if report.gap != nil {
            lines.append("WARNING: the latest data can't be restored until a new backup is taken")
        }
        if hasVersions, !report.backups.contains(where: { $0.major == report.major }) {
            lines.append(
                "WARNING: the latest data can't be restored until a backup is taken with the "
                    + "current PostgreSQL major version"
            )
        }
        if let foreign = report.foreignTimelines, !foreign.isEmpty {
            lines.append("WARNING: " + RepositorySummary.text(ofForeign: foreign))
        }
        if let failure = report.archiveFailure {
            lines.append("WARNING: WAL is not being archived: \(failure)")
        }
        lines += [report.failure, report.overdue].compactMap { $0.map { "WARNING: \($0)" } }
        if let kind = report.unfinished {
            lines.append(
                "A \(kind.rawValue) backup has not finished. It is still running, or it was "
                    + "interrupted")
        }
        if let test = report.verified {
            let target = test.target.map { " and replayed WAL to \($0)" } ?? ""
            let result = test.failure.map { "FAILED: \($0)" } ?? "restored \(test.backup ?? "")\(target)"
            lines.append(
                "Last restore test: \(BackupTimeFormatter.time(test.ended)) on \(test.member), \(result)")
        } else {
            lines.append("Last restore test: none yet; `matriarch backup verify` runs one")
        }
        let next = report.next.map {
            "\($0.type.rawValue), " + ($0.time <= now ? "due now" : BackupTimeFormatter.time($0.time))
        }
        return lines + ["Next backup: \(next ?? "none is scheduled")"]
    }
}
