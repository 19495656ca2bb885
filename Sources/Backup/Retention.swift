internal import Postgres

/// Decides which backups of a repository expire (docs/internals/backup.md: Expiry).
struct Retention {

    /// Oldest first. pgBackRest counts those of all versions, also the ones that a catalog leaves out.
    private let backup: [StanzaInfo.Backup]

    /// Reads `pgbackrest info --output=json`.
    init(parsing json: String) throws(BackupError) {
        backup = try StanzaInfo.all(parsing: json).flatMap(\.backup)
    }

    var hasDamage: Bool { backup.contains { $0.error == true } }

    /// A restore to the first moment that is kept needs a full backup from before it. The newest backup
    /// without damaged pages stays too.
    ///
    /// - Returns: nil when all stay.
    func fullBackupsToKeep(days: Int, at now: Int64) -> Int? {
        let fulls = backup.filter { $0.type == .full }
        let limit = now - Int64(days) * 86400
        guard let needed = fulls.lastIndex(where: { max($0.timestamp.start, $0.timestamp.stop) < limit })
        else { return nil }
        let sound = backup.lastIndex { $0.error != true }.map { backup[...$0].count { $0.type == .full } - 1 }
        let oldest = min(needed, sound ?? needed)
        return oldest > 0 ? fulls.count - oldest : nil
    }
}
