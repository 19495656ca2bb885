public import Postgres
public import Supervision

/// Identifies the repository that a restore reads from, together with the facts that a running cluster can
/// supply, such as its timeline history. It contains no secrets.
public struct RestoreSource: Hashable, Codable, Sendable {
    public var location: String
    public var stanza: String
    /// Whether this is the cluster's first or second repository.
    public var rank: RepositoryOrdinal?
    /// The location of the cluster's other repository. It is nil if the cluster has only one, or if the
    /// operator chose a repository with `--from`.
    public var otherLocation: String?
    /// The primary's current WAL position and time; nil if no primary has reported them.
    public var mark: CurrentRestorePoint?
    /// The reason why the primary has not reported its current WAL position (`mark`).
    public var whyNoMark: String?
    private var systemIdentifier: UInt64?
    /// Each earlier timeline of the cluster, with the LSN at which the cluster switched away from it.
    private var forks: [WALPosition] = []
    /// The cluster's current timeline; nil if the restore runs without a cluster.
    private var timeline: Timeline?
    /// The system identifiers that the cluster has had across major upgrades.
    private var systems: [UInt64]?
    /// The location of the Postgres programs for the target version of the last major upgrade; nil if no
    /// upgrade is recorded. After a rollback, the cluster itself does not run these programs, but that
    /// version's backups need them.
    private var programs: PostgresPrograms?

    private enum CodingKeys: String, CodingKey {
        case location
        case stanza
        case rank
        case otherLocation = "other_location"
        case mark
        case whyNoMark = "why_no_mark"
        case systemIdentifier = "system_identifier"
        case forks
        case timeline
        case systems
        case programs
    }

    public init(_ repository: BackupRepository, of document: ClusterDocument?) {
        (location, stanza) = (repository.location, repository.stanza)
        guard let cluster = document.flatMap({ BackupCatalog.ClusterHistoryContext($0, archived: nil) })
        else { return }
        (systemIdentifier, timeline, systems) = (cluster.systemIdentifier, cluster.timeline, cluster.systems)
        programs = document?.upgrade.map { PostgresPrograms(major: $0.to, directory: $0.programs) }
        forks = cluster.branches.map { WALPosition(timeline: $0.timeline, lsn: $0.left) }
    }

    /// A copy of this value that reads from the repository at `otherLocation` instead; nil if `otherLocation`
    /// is nil.
    public var other: RestoreSource? {
        otherLocation.map { location in
            var other = self
            (other.location, other.otherLocation, other.rank) = (
                location, nil, rank == .second ? .first : .second
            )
            return other
        }
    }

    /// Returns a runner for pgBackRest that uses the repository configured in the cluster, not `--from`.
    public func tool(on instance: PostgresInstance) -> PgBackRest {
        PgBackRest(instance, stanza: stanza, rank: rank ?? .first)
    }

    /// Reads the repository, and chooses the major version, the backup and the stopping point for a restore.
    /// The call blocks.
    ///
    /// - Parameters:
    ///   - major: The major version to restore if several versions could reach the target.
    ///   - directory: The directory with the Postgres programs of the chosen version. If nil, they are
    ///     searched for.
    ///   - isTest: Whether the plan is for a restore test. A test also retries a backup that failed an
    ///     earlier test, because its files may have been put back.
    /// - Returns: The plan, a pgBackRest runner with the programs of the chosen version, and the catalog of
    ///   that version.
    public func plan(
        to target: RestoreTarget, major: Int? = nil, programsIn directory: String? = nil, by tool: PgBackRest,
        isTest: Bool = false, isWanted: @escaping () -> Bool
    ) throws -> (plan: RestorePlan, tool: PgBackRest, catalog: BackupCatalog) {
        var cluster = timeline.map { BackupCatalog.ClusterHistoryContext(systemIdentifier, $0, forks) }
        cluster?.systems = systems ?? []
        let all = try BackupCatalog.read(tool, cluster: cluster, withFormer: true, isWanted: isWanted)
        var catalog = try all.version(for: target, major: major)
        for index in catalog.backups.indices where isTest { catalog.backups[index].isBroken = nil }
        var source = self
        if catalog.systemIdentifier != all.systemIdentifier { source.mark = nil }
        let plan: RestorePlan
        do throws(BackupError) { plan = try RestorePlan(to: target, from: source, in: catalog) } catch {
            throw BackupError(error.description + all.spans(besides: catalog))
        }
        guard let wanted = Int(catalog.version),
            try directory != nil || DataDirectory.binaryVersion(tool.instance) != catalog.version
        else { return (plan, tool, catalog) }
        let place = directory ?? (programs?.major == wanted ? programs?.directory : nil)
        let instance = try tool.instance.withPrograms(PostgresPrograms(major: wanted, directory: place))
        let other = PgBackRest(instance, stanza: tool.stanza, directory: tool.directory)
        return (plan, other, catalog)
    }
}

extension BackupCatalog.ClusterHistoryContext {
    fileprivate init(_ systemIdentifier: UInt64?, _ timeline: Timeline, _ forks: [WALPosition]) {
        (self.systemIdentifier, self.timeline, archived) = (systemIdentifier, timeline, nil)
        branches = forks.map { .init(timeline: $0.timeline, left: $0.lsn) }
    }
}
