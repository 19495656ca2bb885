public import Supervision

/// Where a restore reads, and what a running cluster has to say about it. It holds no secret.
public struct RestoreSource: Hashable, Codable, Sendable {
    public var location: String
    public var stanza: String
    public var mark: RestoreMark?
    /// Why the primary has named no position.
    public var whyNoMark: String?
    private var systemIdentifier: UInt64?
    /// Where the cluster's history left each former timeline.
    private var forks: [Position] = []
    /// Nil without a cluster.
    private var timeline: Timeline?

    private enum CodingKeys: String, CodingKey {
        case location = "location"
        case stanza = "stanza"
        case mark = "mark"
        case whyNoMark = "why_no_mark"
        case systemIdentifier = "system_identifier"
        case forks = "forks"
        case timeline = "timeline"
    }

    public init(_ repository: BackupRepository, of document: ClusterDocument?) {
        (location, stanza) = (repository.location, repository.stanza)
        guard let cluster = document.flatMap({ BackupCatalog.Cluster($0, archived: nil) }) else { return }
        (systemIdentifier, timeline) = (cluster.systemIdentifier, cluster.timeline)
        forks = cluster.branches.map { Position(timeline: $0.timeline, lsn: $0.left) }
    }

    /// The same repository, for backups that are not part of the cluster's present history.
    public var withoutCluster: RestoreSource {
        var source = self
        (source.mark, source.systemIdentifier, source.forks, source.timeline) = (nil, nil, [], nil)
        return source
    }

    /// Reads the repository, and checks that this node's Postgres can run on what it holds.
    public func catalog(_ tool: PgBackRest, major: Int? = nil, isWanted: @escaping () -> Bool) throws
        -> BackupCatalog
    {
        let cluster = timeline.map { BackupCatalog.Cluster(systemIdentifier, $0, forks) }
        let catalog = try BackupCatalog.read(tool, cluster: cluster, major: major, isWanted: isWanted)
        let own = try DataDirectory.binaryVersion(tool.instance)
        guard own == catalog.version else {
            throw BackupError(
                "the backups are of Postgres \(catalog.version), but \(tool.instance.binDirectory) has "
                    + "Postgres \(own): set postgres_bin_directory to version \(catalog.version)'s")
        }
        return catalog
    }
}

extension BackupCatalog.Cluster {
    fileprivate init(_ systemIdentifier: UInt64?, _ timeline: Timeline, _ forks: [Position]) {
        (self.systemIdentifier, self.timeline, archived) = (systemIdentifier, timeline, nil)
        branches = forks.map { .init(timeline: $0.timeline, left: $0.lsn) }
    }
}
