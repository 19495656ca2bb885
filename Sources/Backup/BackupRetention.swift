internal import Postgres

/// Decides how many full backups a repository must keep when old backups are expired
/// (docs/internals/backup.md: Expiry).
struct BackupRetention {

    /// All backups in the repository, oldest first. pgBackRest's retention counts the backups of all major
    /// versions, so this list includes backups that a `BackupCatalog` leaves out.
    private let backup: [StanzaInfo.Backup]

    private let broken: [String]

    /// Parses the output of `pgbackrest info --output=json`.
    ///
    /// - Parameter broken: The labels of the backups in which a restore test found missing or damaged files.
    init(parsing json: String, broken: [String]) throws(BackupError) {
        (backup, self.broken) = (try StanzaInfo.all(parsing: json).flatMap(\.backup), broken)
    }

    var hasDamage: Bool { backup.contains { $0.error == true } }

    /// Returns the number of full backups to keep, or nil if all backups must be kept.
    ///
    /// A restore to the start of the retention period (`days`) needs a full backup from before that time, so
    /// that backup is kept. The newest backup without damaged pages is kept too. A backup that is listed in
    /// `broken` does not count for either purpose.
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
