internal import Platform
public import Supervision

/// Summarizes the state of backups and WAL archiving for `matriarch status` and `matriarch doctor`.
extension StatusReport {
    /// A text that names each backup repository and the time of its latest backup. It is nil while backups
    /// are turned off.
    public var backupSummary: String? {
        let none =
            upgrade == nil ? "there is no backup yet" : "there is no backup of this PostgreSQL version yet"
        let places = repositories.map { _, backup in
            let newest = backup.record?.newest.map {
                "the latest backup finished at \(WallClock.iso8601(($0.ended, 0)).prefix(19))Z"
            }
            return "go to \(backup.repository); \(newest ?? none)"
        }
        return places.isEmpty ? nil : places.joined(separator: ". They also ")
    }

    /// A text that gives the RPO and the number of WAL segments that are waiting to be archived. It is nil if
    /// the archiving lag is unknown.
    public var archiveSummary: String? {
        guard let lag = archive?.lag else { return nil }
        let queue =
            lag.segments == 0
            ? "no WAL segment is waiting to be archived"
            : "\(lag.segments) WAL segments are waiting to be archived, the oldest for \(lag.seconds) s"
        return (lag.rpoSeconds.map { "RPO at most \($0) s" } ?? "RPO unknown")
            + "; " + queue
    }

    /// The findings about backups for `matriarch doctor`. A cluster without a backup repository gets only a
    /// note, because it may be backed up by other means. A standby cluster gets none, because its source
    /// cluster takes the backups.
    var backupFindings: [DiagnosticFinding] {
        guard let backupSummary else {
            guard source == nil, !members.isEmpty else { return [] }
            let text =
                archive == nil
                ? "Matriarch takes no backups of this cluster, and archives no WAL. Standbys do not replace "
                    + "a backup, because they also replicate a mistake such as DROP TABLE"
                : "WAL is archived by your own command, but Matriarch takes no base backups of this cluster"
            let remedy =
                "unless you take backups in another way: matriarch backup configure --repository PLACE"
            return [DiagnosticFinding(.note, "backup", text, remedy: remedy)]
        }
        guard repositories.contains(where: { $0.backup.record?.newest == nil }) else {
            return [DiagnosticFinding(.ok, "backup", "backups \(backupSummary)")]
        }
        return [
            DiagnosticFinding(.note, "backup", "backups \(backupSummary)", remedy: "matriarch backup create")
        ]
    }
}
