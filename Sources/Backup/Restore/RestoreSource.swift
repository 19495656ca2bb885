public import Postgres
public import Supervision

/// Where a restore reads, and what a running cluster has to say about it. It holds no secret.
public struct RestoreSource: Hashable, Codable, Sendable {
    public var location: String
    public var stanza: String
    /// Nil from an agent of release 0.3.
    public var rank: RepositoryRank?
    /// The location of the cluster's other repository, if the operator has named none.
    public var otherLocation: String?
    public var mark: RestoreMark?
    /// Why the primary has named no position.
    public var whyNoMark: String?
    private var systemIdentifier: UInt64?
    /// Where the cluster's history left each former timeline.
    private var forks: [Position] = []
    /// Nil without a cluster.
    private var timeline: Timeline?
    /// Nil from an agent of release 0.3.
    private var systems: [UInt64]?
    /// Those that the last major upgrade has named, which a rollback has left unused.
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
        guard let cluster = document.flatMap({ BackupCatalog.Cluster($0, archived: nil) }) else { return }
        (systemIdentifier, timeline, systems) = (cluster.systemIdentifier, cluster.timeline, cluster.systems)
        programs = document?.upgrade.map { PostgresPrograms(major: $0.to, directory: $0.programs) }
        forks = cluster.branches.map { Position(timeline: $0.timeline, lsn: $0.left) }
    }

    /// The same for the repository at `otherLocation`.
    public var other: RestoreSource? {
        otherLocation.map { location in
            var other = self
            (other.location, other.otherLocation, other.rank) = (
                location, nil, rank == .second ? .first : .second
            )
            return other
        }
    }

    /// For the cluster's own repository.
    public func tool(on instance: PostgresInstance) -> PgBackRest {
        PgBackRest(instance, stanza: stanza, rank: rank ?? .first)
    }

    /// Reads the repository, and chooses version, backup and goal. Blocks.
    ///
    /// - Parameters:
    ///   - major: the version to take where several would do.
    ///   - directory: where the chosen version's programs are; nil has them looked for.
    ///   - isTest: a backup that has failed a restore test is tried again, since its files may be back.
    /// - Returns: the plan, the tool with the programs of the chosen version, and that version's catalog.
    public func plan(
        to target: RestoreTarget, major: Int? = nil, programsIn directory: String? = nil, by tool: PgBackRest,
        isTest: Bool = false, isWanted: @escaping () -> Bool
    ) throws -> (plan: RestorePlan, tool: PgBackRest, catalog: BackupCatalog) {
        var cluster = timeline.map { BackupCatalog.Cluster(systemIdentifier, $0, forks) }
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

extension BackupCatalog.Cluster {
    fileprivate init(_ systemIdentifier: UInt64?, _ timeline: Timeline, _ forks: [Position]) {
        (self.systemIdentifier, self.timeline, archived) = (systemIdentifier, timeline, nil)
        branches = forks.map { .init(timeline: $0.timeline, left: $0.lsn) }
    }
}
