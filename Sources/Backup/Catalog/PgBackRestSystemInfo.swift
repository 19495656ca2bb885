internal import Postgres
internal import Supervision

/// The part of the output of `pgbackrest info --output=json` that concerns one system identifier in a stanza.
/// Each major upgrade adds a system identifier, and the rollback of an upgrade returns to an earlier one.
struct PgBackRestSystemInfo {
    /// One directory of the WAL archive. It holds the WAL that was archived between two changes of the major
    /// version.
    struct WALArchiveDirectory: Hashable {
        /// pgBackRest's sequence number for the directory. It increases with each change of the major
        /// version.
        let number: Int
        /// The name of the directory below `archive/STANZA`, such as `15-1`.
        let name: String
        let lastSegment: String?
    }

    /// The completed backups, oldest first.
    private(set) var backups: [BackupCatalog.Backup] = []
    /// The name of each backup's first WAL segment, paired with an LSN inside that segment. The WAL segment
    /// size is derived from these pairs.
    private(set) var samples: [(segment: String, lsn: LSN)] = []
    /// Maps the label of each backup to the labels of the earlier backups whose files it needs.
    private(set) var references: [String: [String]] = [:]
    /// The label of the newest backup in the whole stanza, even if that backup is not in `backups`; nil if
    /// the stanza has no backups.
    let lastLabel: String?
    let systemIdentifier: UInt64
    let version: String
    /// The archive directories of this system identifier, oldest first.
    let archives: [WALArchiveDirectory]
    /// Whether a backup has been taken since the cluster last switched to this system identifier.
    let hasRecentBackup: Bool

    /// Parses the output of `pgbackrest info`, and returns one value for each system identifier. The last
    /// value is for the identifier whose WAL the stanza currently accepts.
    static func all(parsing json: String) throws(BackupError) -> [PgBackRestSystemInfo] {
        let stanzas = try StanzaInfo.all(parsing: json)
        // `pgbackrest info` exits with 0 even for a broken repository, so the status code in its output is
        // checked. Code 0 means OK, and code 2 means a stanza without backups.
        guard let stanza = stanzas.first, [0, 2].contains(stanza.status.code), !stanza.db.isEmpty else {
            let said = (stanzas.first?.repo?.first?.status ?? stanzas.first?.status)?.message ?? "no stanza"
            let words = said.split(whereSeparator: \.isWhitespace).joined(separator: " ")
            let advice = words.hasPrefix("missing stanza") ? PgBackRest.adviceOnEmptiness : ""
            throw BackupError("pgBackRest reports an error in the backup repository: \(words)\(advice)")
        }
        return Dictionary(grouping: stanza.db.sorted { $0.id < $1.id }, by: \.systemIdentifier).values
            .map { PgBackRestSystemInfo($0, of: stanza) }.sorted { $0.archive.number < $1.archive.number }
    }

    /// The newest archive directory of this system identifier.
    var archive: WALArchiveDirectory { archives[archives.count - 1] }

    private init(_ databases: [StanzaInfo.Database], of stanza: StanzaInfo) {
        (systemIdentifier, version) = (databases[0].systemIdentifier, databases[0].version)
        archives = databases.map { database in
            let own = stanza.archive.first { $0.database.id == database.id }
            let name = own?.id ?? "\(database.version)-\(database.id)"
            return WALArchiveDirectory(number: database.id, name: name, lastSegment: own?.max)
        }
        hasRecentBackup = stanza.backup.contains { $0.database.id == databases.last?.id }
        lastLabel = stanza.backup.last?.label
        for backup in stanza.backup where databases.contains(where: { $0.id == backup.database.id }) {
            guard let segment = backup.archive?.start, let timeline = WALNames.timeline(ofSegment: segment),
                let start = backup.lsn?.start, let stop = backup.lsn?.stop, start < stop
            else { continue }
            samples.append((segment, start))
            references[backup.label] = backup.reference
            backups.append(
                .init(
                    label: backup.label, kind: backup.type, began: backup.timestamp.start,
                    ended: backup.timestamp.stop, start: start, stop: stop, timeline: timeline,
                    bytes: backup.info.size, storedBytes: backup.info.repository.delta,
                    hasErrors: backup.error ?? false, major: Int(version)))
        }
    }

    /// Returns the backups whose own directory, and the directories of all backups that they need, are among
    /// `names`. The check is needed because pgBackRest keeps listing a manually deleted backup until it takes
    /// the next backup.
    func backups(among names: [String]) -> [BackupCatalog.Backup] {
        let names = Set(names)
        return backups.filter { names.contains($0.label) && names.isSuperset(of: references[$0.label] ?? []) }
    }

    /// Returns the type of the newest backup if that backup has a directory but is not complete; otherwise
    /// nil.
    ///
    /// - Parameter names: The names in the directory `backup/STANZA`. A backup's directory is named after its
    ///   label, such as `DATE-TIMEF` (full) or `DATE-TIMEF_DATE-TIMED` (differential).
    func unfinished(among names: [String]) -> BackupCatalog.Kind? {
        let labels = names.filter { $0.wholeMatch(of: #/\d{8}-\d{6}F(_\d{8}-\d{6}[DI])?/#) != nil }
        guard let last = labels.max(by: { $0.suffix(16) < $1.suffix(16) }),
            last.suffix(16) > lastLabel?.suffix(16) ?? ""
        else { return nil }
        return last.hasSuffix("F") ? .full : last.hasSuffix("D") ? .differential : .incremental
    }
}
