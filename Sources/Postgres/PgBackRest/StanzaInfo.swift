internal import FoundationEssentials
package import Supervision

/// The type of a pgBackRest backup. The raw values are the names that pgBackRest uses.
public enum BackupKind: String, Hashable, Codable, Sendable, CaseIterable {
    case full = "full"
    case differential = "diff"
    case incremental = "incr"
}

/// The description of one stanza, decoded from the output of `pgbackrest info --output=json`.
package struct StanzaInfo: Decodable {
    package struct Status: Decodable {
        package let code: Int
        package let message: String
    }
    package struct Repository: Decodable { package let status: Status }
    /// A reference to an entry of `db` by its `id`.
    package struct DatabaseReference: Decodable { package let id: Int }
    /// A pair of values for the start and the end of a backup.
    package struct StartAndStop<Value: Decodable>: Decodable { package let start, stop: Value }
    /// One Postgres instance, identified by its system identifier and major version, that the stanza has
    /// backed up.
    package struct Database: Decodable {
        package let id: Int
        package let systemIdentifier: UInt64
        package let version: String

        private enum CodingKeys: String, CodingKey {
            case id, version
            case systemIdentifier = "system-id"
        }
    }
    package struct Archive: Decodable {
        package let id: String
        package let database: DatabaseReference
        package let max: String?
    }
    package struct Backup: Decodable {
        package struct Sizes: Decodable {
            package struct RepositorySize: Decodable { package let delta: UInt64 }
            package let size: UInt64
            package let repository: RepositorySize
        }
        /// A tablespace that the backup contains.
        struct TablespaceEntry: Decodable { let oid: UInt32 }

        package let label: String
        package let type: BackupKind
        package let database: DatabaseReference
        /// The names of the first and the last WAL segment that the backup needs. They are absent for a
        /// backup of a stopped Postgres, which needs no archived WAL.
        package let archive: StartAndStop<String?>?
        package let lsn: StartAndStop<LSN?>?
        package let timestamp: StartAndStop<Int64>
        package let info: Sizes
        package let error: Bool?
        package let reference: [String]?
        /// The tablespaces in the backup. pgBackRest lists them only if `info` is run with `--set`.
        let tablespace: [TablespaceEntry]?
    }

    package let status: Status
    package let repo: [Repository]?
    package let db: [Database]
    package let archive: [Archive]
    /// The stanza's backups, oldest first.
    package let backup: [Backup]

    package static func all(parsing json: String) throws(BackupError) -> [StanzaInfo] {
        do { return try JSONDecoder().decode([Self].self, from: Data(json.utf8)) } catch {
            throw BackupError(
                "the output of pgbackrest info can't be read: it is not the JSON that Matriarch expects. "
                    + "The output begins with \(String(json.prefix(80)).debugDescription)")
        }
    }
}
