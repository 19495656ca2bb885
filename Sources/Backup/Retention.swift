internal import Postgres

/// Decides which backups of a repository expire (docs/internals/backup.md: Expiry).
struct Retention {

    /// Oldest first. pgBackRest counts those of all versions, also the ones that a catalog leaves out.
    private let backup: [StanzaInfo.Backup]

    private let broken: [String]

    /// Reads `pgbackrest info --output=json`.
    ///
    /// - Parameter broken: see `BackupRecord.broken`.
    init(parsing json: String, broken: [String]) throws(BackupError) {
        (backup, self.broken) = (try StanzaInfo.all(parsing: json).flatMap(\.backup), broken)
    }

    var hasDamage: Bool { backup.contains { $0.error == true } }

    /// A restore to the first moment that is kept needs a full backup from before it. The newest backup
    /// without damaged pages stays too. A broken backup counts for neither.
    ///
    /// - Returns: nil when all stay.
    func fullBackupsToKeep(days: Int, at now: Int64) -> Int? {
        let fulls = backup.filter { $0.type == .full }
        let limit = now - Int64(days) * 86400
        let old = fulls.lastIndex {
            max($0.timestamp.start, $0.timestamp.stop) < limit && !broken.contains($0.label)
        }
        guard let needed = old else { return nil }
        let sound = backup.lastIndex { $0.error != true && !broken.contains($0.label) }.map {
            backup[...$0].count { $0.type == .full } - 1
        }
        let oldest = min(needed, sound ?? needed)
        return oldest > 0 ? fulls.count - oldest : nil
    }
}
