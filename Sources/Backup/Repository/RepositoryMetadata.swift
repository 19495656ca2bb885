internal import FoundationEssentials
internal import Platform
public import Postgres
public import Supervision

/// Matriarch's own metadata file in a backup repository. It holds facts that a restore needs when the cluster
/// is gone, and that neither the backups nor the WAL contain. The primary stores the file in the WAL archive,
/// where pgBackRest encrypts it like any other file.
public struct RepositoryMetadata: Hashable, Codable, Sendable {
    static let name = "matriarch.json"

    /// The cluster's pg_hba.conf and pg_ident.conf rules; nil if the cluster has no rules of its own.
    public var access: AccessPolicy?
    /// The timelines that copies of the cluster have archived into the repository. A restore never follows
    /// these timelines.
    public var foreignTimelines: [Timeline]
    /// The labels of the backups in which a restore test found missing or damaged files; nil if there are
    /// none.
    public var brokenBackups: [String]?

    private enum CodingKeys: String, CodingKey {
        case access
        case foreignTimelines = "foreign_timelines"
        case brokenBackups = "broken_backups"
    }

    /// Builds the file's contents from the cluster's shared state and the previous contents (`former`).
    ///
    /// - Parameter document: The shared state, which must be a committed version. Otherwise a primary that
    ///   has been replaced could record its successor's timeline as that of a copy.
    public init(_ document: ClusterDocument, for rank: RepositoryOrdinal, after former: RepositoryMetadata?) {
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

    /// Writes the file into the repository's WAL archive. The call blocks while pgBackRest runs.
    public func push(by tool: PgBackRest, isWanted: () -> Bool) throws(BackupError) {
        let file = "\(tool.directory)/\(Self.name)"
        do { try Files.replaceDurably(file, Array(try JSONEncoder().encode(self))) } catch {
            throw BackupError("\(file) can't be written: \(error)")
        }
        let words = [PgBackRest.shortTimeoutOption, "archive-push", file]
        try tool.run(words, within: PgBackRest.briefLimit, isWanted: isWanted)
    }
}
