internal import FoundationEssentials
internal import Platform
public import Postgres
public import Supervision

/// What a restore without the cluster must know, and neither a backup nor the WAL says. The primary keeps it
/// in a file of the archive, which pgBackRest encrypts like the rest.
public struct RepositoryNote: Hashable, Codable, Sendable {
    static let name = "matriarch.json"

    /// Nil for a cluster without access rules.
    public var access: AccessPolicy?
    /// No restore follows these.
    public var foreignTimelines: [Timeline]
    /// See `BackupRecord.broken`.
    public var brokenBackups: [String]?

    private enum CodingKeys: String, CodingKey {
        case access
        case foreignTimelines = "foreign_timelines"
        case brokenBackups = "broken_backups"
    }

    /// - Parameter document: a committed one, since a deposed primary would take its successor for foreign.
    public init(_ document: ClusterDocument, for rank: RepositoryRank, after former: RepositoryNote?) {
        let known =
            (former?.foreignTimelines ?? [])
            + document.repositories.flatMap { document.backups($0)?.record?.foreignTimelines ?? [] }
        (access, foreignTimelines) = (document.wantedAccess, Set(known).sorted())
        brokenBackups = document.backups(rank)?.record?.broken
    }

    init(_ json: String) throws(BackupError) {
        do { self = try JSONDecoder().decode(Self.self, from: Data(json.utf8)) } catch {
            let why = DecodingFailure.explanation(of: error)
            throw BackupError("Matriarch's file \(Self.name) in the backup repository is damaged: \(why)")
        }
    }

    /// Blocks.
    public func push(by tool: PgBackRest, isWanted: () -> Bool) throws(BackupError) {
        let file = "\(tool.directory)/\(Self.name)"
        do { try Files.replaceDurably(file, Array(try JSONEncoder().encode(self))) } catch {
            throw BackupError("\(file) can't be written: \(error)")
        }
        let words = [PgBackRest.shortTimeoutOption, "archive-push", file]
        try tool.run(words, within: PgBackRest.briefLimit, isWanted: isWanted)
    }
}
