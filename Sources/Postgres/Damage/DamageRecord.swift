internal import FoundationEssentials
internal import Platform
internal import Synchronization

/// Records which pages of the local data fail their checksums, and which files still have to be searched for
/// such pages (docs/internals/readiness.md: Damaged pages). The agent keeps the record in a file, because a
/// crash resets Postgres's own counters of checksum failures.
package struct DamageRecord: Hashable, Codable, Sendable {
    /// The number of the first damaged page in each damaged file, keyed by `RelationFile.path`.
    var pages: [String: UInt32] = [:]
    /// The files that are suspected of damage and must still be checked, as values of `RelationFile.key`.
    var suspects: Set<String> = []
    /// The time of the last checksum failure that Postgres has counted in each database. The key is the
    /// database's OID, or `global` for the shared catalogs.
    var counted: [String: String] = [:]
    /// The entries of `counted` whose database has not been searched for damaged pages since the failure.
    var unexplained: [String: String] = [:]
    /// Whether all files must still be searched, because no complete search has run since they were cloned.
    var isCloneUnchecked = false

    /// Whether no damaged page is known, and no search is pending.
    var hasNothingPending: Bool { self == DamageRecord(counted: counted) }

    /// The records that could not be written to disk, keyed by file path. They take precedence over the
    /// files. The mutex also serializes all access to the files.
    private static let unsaved = Mutex<[String: DamageRecord]>([:])

    static func of(_ instance: PostgresInstance) -> DamageRecord {
        unsaved.withLock { $0[instance.damageFile] ?? read(instance.damageFile) }
    }

    /// Applies `change` to the record of `instance`, and saves the result. If the file can't be written, the
    /// record is kept in memory. Any thread may call this method.
    static func change(_ instance: PostgresInstance, _ change: (inout DamageRecord) -> Void) {
        let path = instance.damageFile
        unsaved.withLock { unsaved in
            let before = unsaved[path] ?? read(path)
            var record = before
            change(&record)
            guard record != before || unsaved[path] != nil else { return }
            do {
                try record == DamageRecord()
                    ? Files.removeDurably(path)
                    : Files.replaceDurably(path, Array(JSONEncoder().encode(record)))
                unsaved[path] = nil
            } catch {
                if unsaved[path] == nil { Log.warning("\(path) can't be written", [("error", "\(error)")]) }
                unsaved[path] = record
            }
        }
    }

    /// Marks files as suspect, so that the readiness probe checks their pages. Each key is a
    /// `RelationFile.key`.
    package static func suspect(_ keys: [String], at instance: PostgresInstance) {
        change(instance) { $0.suspects.formUnion(keys) }
    }

    /// Reads the record from the file at `path`. If the file exists but can't be read, returns a record that
    /// requests a search of all data files, so that any known damage is found again.
    private static func read(_ path: String) -> DamageRecord {
        if Files.isMissing(path) { return DamageRecord() }
        let record = try? JSONDecoder().decode(Self.self, from: Data(Files.readAll(path, limit: 64 << 20)))
        return record ?? DamageRecord(isCloneUnchecked: true)
    }

    /// Resets the record after a major upgrade, which keeps the pages but changes the paths of their files.
    /// If damage was known or a search was pending, all files are searched again.
    mutating func filesWereRenamed() { self = DamageRecord(isCloneUnchecked: !hasNothingPending) }
}
