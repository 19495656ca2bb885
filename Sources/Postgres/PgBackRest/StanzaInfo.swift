internal import FoundationEssentials
package import Supervision

public enum BackupKind: String, Hashable, Codable, Sendable, CaseIterable {
    case full = "full"
    case differential = "diff"
    case incremental = "incr"
}

/// What `pgbackrest info --output=json` says of a stanza.
package struct StanzaInfo: Decodable {
    package struct Status: Decodable {
        package let code: Int
        package let message: String
    }
    package struct Repository: Decodable { package let status: Status }
    package struct Reference: Decodable { package let id: Int }
    package struct Ends<Value: Decodable>: Decodable { package let start, stop: Value }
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
        package let database: Reference
        package let max: String?
    }
    package struct Backup: Decodable {
        package struct Sizes: Decodable {
            package struct Stored: Decodable { package let delta: UInt64 }
            package let size: UInt64
            package let repository: Stored
        }
        struct Space: Decodable { let oid: UInt32 }

        package let label: String
        package let type: BackupKind
        package let database: Reference
        /// A backup of a stopped Postgres has no WAL.
        package let archive: Ends<String?>?
        package let lsn: Ends<LSN?>?
        package let timestamp: Ends<Int64>
        package let info: Sizes
        package let error: Bool?
        package let reference: [String]?
        /// Only with `--set`.
        let tablespace: [Space]?
    }

    package let status: Status
    package let repo: [Repository]?
    package let db: [Database]
    package let archive: [Archive]
    /// Oldest first.
    package let backup: [Backup]

    package static func all(parsing json: String) throws(BackupError) -> [StanzaInfo] {
        do { return try JSONDecoder().decode([Self].self, from: Data(json.utf8)) } catch {
            throw BackupError(
                "the output of pgbackrest info can't be read: it is not the JSON that Matriarch expects. "
                    + "The output begins with \(String(json.prefix(80)).debugDescription)")
        }
    }
}
