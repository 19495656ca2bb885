internal import FoundationEssentials
internal import Platform
public import Supervision

extension BackupCatalog {
    /// What a running cluster knows, and the repository can't.
    public struct Cluster: Hashable, Sendable {
        let systemIdentifier: UInt64?
        let timeline: Timeline
        /// As far back as the document remembers.
        let branches: [TimelineHistory.Branch]
        let archived: Position?

        /// Returns nil before the cluster has a primary.
        ///
        /// - Parameter archived: `StatusReport.archive?.upTo`, taken before the repository is read.
        public init?(_ document: ClusterDocument, archived: Position?) {
            let lineages = document.activeLineages
            guard let newest = lineages.first else { return nil }
            (systemIdentifier, timeline, self.archived) = (
                document.systemIdentifier, newest.timeline, archived
            )
            branches = lineages.reversed().compactMap { lineage in
                guard let parent = lineage.parent, let left = lineage.switchLSN else { return nil }
                return .init(timeline: parent, left: left)
            }
        }
    }

    /// Reads a repository. It blocks.
    ///
    /// - Parameter cluster: nil to follow the newest timeline that has a history file in the archive.
    /// - Parameter major: nil for the version that writes into the repository now.
    public static func read(
        _ tool: PgBackRest, cluster: Cluster?, major: Int? = nil, isWanted: @escaping () -> Bool = { true }
    ) throws(BackupError) -> BackupCatalog {
        try CatalogReading(tool: tool, isWanted: isWanted).catalog(for: cluster, major: major)
    }

    /// Reads the policy's repository with a settings file of its own, so that it works on any member.
    ///
    /// - Parameter scratchName: a directory in the runtime directory that nobody else uses meanwhile.
    public static func read(
        _ policy: BackupPolicy, _ instance: PostgresInstance, cluster: Cluster?, scratchName: String,
        isWanted: @escaping () -> Bool = { true }
    ) throws(BackupError) -> BackupCatalog {
        let directory = instance.runtimeDirectory + "/" + scratchName
        let tool = PgBackRest(instance, stanza: policy.repository.stanza, directory: directory)
        defer {
            do { try tool.forget() } catch {
                Log.warning("a settings file of pgBackRest can't be removed", [("error", "\(error)")])
            }
        }
        do { try tool.write(policy) } catch {
            throw BackupError("pgBackRest's settings file can't be written: \(error)")
        }
        return try read(tool, cluster: cluster, isWanted: isWanted)
    }
}

/// Asks pgBackRest for all that a `CatalogSurvey` needs.
private struct CatalogReading {
    let tool: PgBackRest
    let isWanted: () -> Bool

    private static let commandTime = Duration.seconds(120)
    /// S3 takes a request for every 4 GB of WAL.
    private static let listingTime = Duration.seconds(1800)

    func catalog(for cluster: BackupCatalog.Cluster?, major: Int?) throws(BackupError) -> BackupCatalog {
        // Backups first: the WAL of each one that is listed has been archived by then.
        let info = try CatalogInfo(parsing: try run("info", "--output=json"), major: major)
        if let own = cluster?.systemIdentifier, own != info.systemIdentifier {
            throw BackupError(
                "the backup repository belongs to another cluster: its system identifier is "
                    + "\(info.systemIdentifier), and this cluster's is \(own)")
        }
        let archive = "archive/\(tool.stanza)/\(info.archive)"
        var listing = CatalogListing()
        let (newest, newestTimeline) = (info.lastSegment ?? "", info.lastSegment?.prefix(8) ?? "")
        try tool.run(["repo-ls", "--recurse", archive], within: Self.listingTime, isWanted: isWanted) {
            line in
            // A listing may miss one segment that arrives meanwhile, and have the next.
            let isLater = line.hasPrefix(newestTimeline) && line.dropFirst(17).prefix(24) > newest[...]
            if !isLater { listing.add(line) }
        }
        let (timeline, history, histories) = try history(of: cluster, info, listing.histories, in: archive)
        let segmentBytes = segmentBytes(among: listing.possibleSegmentBytes(info.samples), info)
        let survey = CatalogSurvey(
            history: history, timeline: timeline, segmentBytes: segmentBytes,
            segments: listing.segments(ofBytes: segmentBytes), histories: histories,
            archived: cluster?.archived)
        let names = try run("repo-ls", "backup/\(tool.stanza)").split(separator: "\n").map(String.init)
        var catalog = try survey.catalog(of: info.backups(among: names)) { name throws(BackupError) in
            try time(ofSegment: name, in: archive)
        }
        catalog.unfinished = info.unfinished(among: names)
        (catalog.systemIdentifier, catalog.version) = (info.systemIdentifier, info.version)
        return catalog
    }

    private func run(_ arguments: String...) throws(BackupError) -> String {
        try tool.run(arguments, within: Self.commandTime, isWanted: isWanted)
    }

    /// - Returns: the last timeline, its history, and `listed` without placeholders where they matter.
    private func history(
        of cluster: BackupCatalog.Cluster?, _ info: CatalogInfo, _ listed: Set<Timeline>, in archive: String
    ) throws(BackupError) -> (Timeline, TimelineHistory, Set<Timeline>) {
        func archived(_ timeline: Timeline) throws(BackupError) -> TimelineHistory {
            guard listed.contains(timeline) else { return TimelineHistory(parsing: "") }
            return TimelineHistory(parsing: try run("repo-get", "\(archive)/\(WALNames.history(timeline))"))
        }
        var real = listed
        guard let cluster else {
            // A timeline that is older than the repository has no history file in it.
            let least = info.backups.map(\.timeline).max() ?? 1
            for timeline in listed.sorted(by: >) where timeline >= least {
                let history = try archived(timeline)
                if history.start != nil { return (timeline, history, real) }
                real.remove(timeline)
            }
            return (least, TimelineHistory(parsing: ""), real)
        }
        if try archived(cluster.timeline).start == nil { real.remove(cluster.timeline) }
        let oldest = cluster.branches.first?.timeline ?? cluster.timeline
        var history = TimelineHistory(parsing: "")
        if info.backups.contains(where: { $0.timeline < oldest }) {
            let own = WALDirectory(tool.instance.dataDirectory).history(oldest)
            history = if let own, own.start != nil { own } else { try archived(oldest) }
        }
        history.branches += cluster.branches
        return (cluster.timeline, history, real)
    }

    private func segmentBytes(among sizes: [UInt64], _ info: CatalogInfo) -> UInt64 {
        if sizes.count == 1 { return sizes[0] }
        // A witness or an empty node has no control file.
        if let own = try? ControlData.read(tool.instance), own.systemIdentifier == info.systemIdentifier {
            return own.segmentBytes
        }
        return sizes.contains(16 << 20) ? 16 << 20 : sizes.last ?? 16 << 20
    }

    private func time(ofSegment name: String, in archive: String) throws(BackupError) -> Int64? {
        struct Entry: Decodable { let time: Int64? }
        let json = try run("repo-ls", "--output=json", "--filter=^\(name)-", "\(archive)/\(name.prefix(16))")
        do {
            return try JSONDecoder().decode([String: Entry].self, from: Data(json.utf8)).values
                .compactMap(\.time).min()
        } catch { throw BackupError("the output of pgbackrest repo-ls can't be read: \(error)") }
    }
}
