internal import Postgres
internal import Supervision

/// What `pgbackrest info --output=json` says of one system identifier in a stanza. Each major upgrade adds
/// one, and a rollback returns to an earlier one.
struct CatalogInfo {
    /// The WAL of the time between two changes of version.
    struct Archive: Hashable {
        /// Grows with each change.
        let number: Int
        /// Its directory below `archive/STANZA`, such as `15-1`.
        let name: String
        let lastSegment: String?
    }

    /// Oldest first.
    private(set) var backups: [BackupCatalog.Backup] = []
    /// The names of segments with a position that lies in them, from which their size follows.
    private(set) var samples: [(segment: String, lsn: LSN)] = []
    /// For each label, the earlier backups whose files it needs.
    private(set) var references: [String: [String]] = [:]
    /// The newest label of any backup, also of one that is left out of `backups`.
    let lastLabel: String?
    let systemIdentifier: UInt64
    let version: String
    /// Oldest first.
    let archives: [Archive]
    /// Whether a backup was taken since the last change to this system identifier.
    let hasRecentBackup: Bool

    /// - Returns: one for each system identifier. The last is the one that the stanza takes WAL of.
    static func all(parsing json: String) throws(BackupError) -> [CatalogInfo] {
        let stanzas = try StanzaInfo.all(parsing: json)
        // pgBackRest exits with 0 whatever it finds. Code 2 is a stanza without backups.
        guard let stanza = stanzas.first, [0, 2].contains(stanza.status.code), !stanza.db.isEmpty else {
            let said = (stanzas.first?.repo?.first?.status ?? stanzas.first?.status)?.message ?? "no stanza"
            let words = said.split(whereSeparator: \.isWhitespace).joined(separator: " ")
            let advice = words.hasPrefix("missing stanza") ? PgBackRest.adviceOnEmptiness : ""
            throw BackupError("the backup repository can't be read: pgBackRest: \(words)\(advice)")
        }
        return Dictionary(grouping: stanza.db.sorted { $0.id < $1.id }, by: \.systemIdentifier).values
            .map { CatalogInfo($0, of: stanza) }.sorted { $0.archive.number < $1.archive.number }
    }

    /// The newest one.
    var archive: Archive { archives[archives.count - 1] }

    private init(_ databases: [StanzaInfo.Database], of stanza: StanzaInfo) {
        (systemIdentifier, version) = (databases[0].systemIdentifier, databases[0].version)
        archives = databases.map { database in
            let own = stanza.archive.first { $0.database.id == database.id }
            let name = own?.id ?? "\(database.version)-\(database.id)"
            return Archive(number: database.id, name: name, lastSegment: own?.max)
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

    /// The backups whose directories are among `names`. pgBackRest lists one that was deleted by hand until
    /// it takes the next.
    func backups(among names: [String]) -> [BackupCatalog.Backup] {
        let names = Set(names)
        return backups.filter { names.contains($0.label) && names.isSuperset(of: references[$0.label] ?? []) }
    }

    /// The kind of the newest backup that has a directory and is not complete.
    ///
    /// - Parameter names: what `backup/STANZA` holds. A label is `DATE-TIMEF` or `DATE-TIMEF_DATE-TIMED`.
    func unfinished(among names: [String]) -> BackupCatalog.Kind? {
        let labels = names.filter { $0.wholeMatch(of: #/\d{8}-\d{6}F(_\d{8}-\d{6}[DI])?/#) != nil }
        guard let last = labels.max(by: { $0.suffix(16) < $1.suffix(16) }),
            last.suffix(16) > lastLabel?.suffix(16) ?? ""
        else { return nil }
        return last.hasSuffix("F") ? .full : last.hasSuffix("D") ? .differential : .incremental
    }
}
