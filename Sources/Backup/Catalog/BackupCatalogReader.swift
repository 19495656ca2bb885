internal import FoundationEssentials
internal import Platform
public import Postgres
public import Supervision

/// Builds a `BackupCatalog` by running pgBackRest against a backup repository.
extension BackupCatalog {
    /// Facts about the running cluster that are needed to interpret the repository, but are not stored in it.
    public struct ClusterHistoryContext: Sendable {
        let systemIdentifier: UInt64?
        let timeline: Timeline
        /// The cluster's earlier timelines and the LSN at which each one ended, as far back as the cluster's
        /// shared state records them.
        let branches: [TimelineHistory.Branch]
        let archived: WALPosition?
        /// The system identifiers that the cluster has had. Each major upgrade adds one.
        var systems: [UInt64] = []
        /// The timelines that are recorded in the cluster's shared state, and the highest timeline number
        /// that the cluster has reserved for a promotion; nil if they are unknown.
        var reserved: (known: Set<Timeline>, highest: Timeline)?

        /// Takes the facts from the cluster's shared state. Returns nil if the cluster has not had a primary
        /// yet.
        ///
        /// - Parameter archived: The WAL position up to which the primary reports the archive as complete
        ///   (`StatusReport.archive?.upTo`). It must be obtained before the repository is read.
        public init?(_ document: ClusterDocument, archived: WALPosition?) {
            let lineages = document.activeLineages
            guard let newest = lineages.first else { return nil }
            (systemIdentifier, timeline, self.archived) = (
                document.systemIdentifier, newest.timeline, archived
            )
            branches = lineages.reversed().compactMap { lineage in
                guard let parent = lineage.parent, let left = lineage.switchLSN else { return nil }
                return .init(timeline: parent, left: left)
            }
            systems = document.upgrade?.systems ?? []
            reserved = (Set(document.lineages.map(\.timeline)), document.maximumTimeline)
        }

        /// Returns the timelines in the archive that no member of this cluster has started.
        ///
        /// A history file alone counts only if its number is above the highest reserved timeline. A file with
        /// a lower number may be a placeholder, which the agent writes to make a promotion skip that number.
        func foreign(segments: Set<Timeline>, histories: Set<Timeline>) -> Set<Timeline> {
            guard let (known, highest) = reserved, let oldest = known.min() else { return [] }
            return segments.filter { $0 > oldest && !known.contains($0) }
                .union(histories.filter { $0 > highest })
        }
    }

    /// Reads the catalog of a repository. The call blocks while pgBackRest runs.
    ///
    /// - Parameters:
    ///   - cluster: Facts about the running cluster. If nil, the catalog follows the newest timeline that has
    ///     a history file in the archive.
    ///   - withFormer: Whether to also read the backups and WAL from before a major upgrade or its rollback.
    public static func read(
        _ tool: PgBackRest, cluster: ClusterHistoryContext?, withFormer: Bool,
        isWanted: @escaping () -> Bool = { true }
    ) throws(BackupError) -> BackupCatalog {
        try BackupCatalogReader(tool: tool, isWanted: isWanted).catalog(for: cluster, withFormer: withFormer)
    }

    /// Returns the timelines that have a history file in the given directory of the WAL archive. This needs
    /// only one request to the repository.
    public static func timelines(in archive: String, _ tool: PgBackRest, isWanted: () -> Bool)
        throws(BackupError) -> [Timeline]
    {
        let words = [PgBackRest.shortTimeoutOption, "repo-ls", "--filter=history$", archive]
        return try tool.run(words, within: PgBackRest.briefLimit, isWanted: isWanted).split(separator: "\n")
            .compactMap { WALNames.timeline(ofHistory: String($0)) }
    }

    /// Reads the catalog of the policy's repository. It writes a temporary pgBackRest configuration file for
    /// this purpose, so that it works on any member.
    ///
    /// - Parameter scratchName: The name of a subdirectory of the runtime directory for that file. Nothing
    ///   else may use the subdirectory during the call.
    public static func read(
        _ policy: BackupPolicy, _ instance: PostgresInstance, cluster: ClusterHistoryContext?,
        scratchName: String,
        withFormer: Bool = false, isWanted: @escaping () -> Bool = { true }
    ) throws(BackupError) -> BackupCatalog {
        let directory = instance.runtimeDirectory + "/" + scratchName
        let tool = PgBackRest(instance, stanza: policy.repository.stanza, directory: directory)
        defer {
            do { try tool.forget() } catch {
                Log.warning(
                    "a temporary pgBackRest configuration file can't be removed", [("error", "\(error)")])
            }
        }
        do { try tool.write(policy) } catch {
            throw BackupError("pgBackRest's settings file can't be written: \(error)")
        }
        return try read(tool, cluster: cluster, withFormer: withFormer, isWanted: isWanted)
    }
}

/// Runs the pgBackRest commands that list a repository's backups and WAL, and passes the results to a
/// `RestorableRangeAnalyzer` to build the catalog.
private struct BackupCatalogReader {
    let tool: PgBackRest
    let isWanted: () -> Bool

    private static let commandTime = Duration.seconds(120)
    /// The timeout for listing the WAL archive. It is long because S3 needs one request for every 4 GB of
    /// WAL.
    private static let listingTime = Duration.seconds(1800)

    func catalog(for cluster: BackupCatalog.ClusterHistoryContext?, withFormer: Bool) throws(BackupError)
        -> BackupCatalog
    {
        // The backups are listed before the WAL. All WAL of a listed backup has then been archived before the
        // WAL is listed, so it cannot be mistaken for missing.
        let infos = try PgBackRestSystemInfo.all(parsing: try run("info", "--output=json"))
        let newest = infos[infos.count - 1]
        let own = cluster?.systemIdentifier ?? newest.systemIdentifier
        guard ((cluster?.systems ?? []) + [own]).contains(newest.systemIdentifier) else {
            throw BackupError(
                "the backup repository belongs to another cluster: its system identifier is "
                    + "\(newest.systemIdentifier), and this cluster's is \(own)")
        }
        let names = try run("repo-ls", "backup/\(tool.stanza)").split(separator: "\n").map(String.init)
        var catalog = BackupCatalog()
        for info in infos where withFormer || info.systemIdentifier == own {
            let isOwn = info.systemIdentifier == own
            var one = try self.catalog(of: info, for: isOwn ? cluster : nil, among: names)
            if withFormer, infos.count > 1 { one.periods = try periods(of: info) }
            guard isOwn else {
                catalog.former.append(one)
                continue
            }
            (one.former, one.needsFullAfterVersionChange) = (catalog.former, !info.hasRecentBackup)
            one.unfinished = info.unfinished(among: names)
            catalog = one
        }
        if newest.systemIdentifier == own { catalog.archive = path(of: newest.archive) }
        return catalog
    }

    private func path(of archive: PgBackRestSystemInfo.WALArchiveDirectory) -> String {
        "archive/\(tool.stanza)/\(archive.name)"
    }

    private func periods(of info: PgBackRestSystemInfo) throws(BackupError) -> [BackupCatalog
        .SystemIdentifierPeriod]
    {
        var periods: [BackupCatalog.SystemIdentifierPeriod] = []
        for archive in info.archives {
            guard let last = archive.lastSegment, let end = try time(ofSegment: last, in: path(of: archive))
            else { continue }
            periods.append(.init(number: archive.number, end: end))
        }
        return periods
    }

    /// Builds the catalog for one system identifier. pgBackRest fetches WAL from all archive directories of a
    /// system identifier, so these directories are treated as one archive.
    private func catalog(
        of info: PgBackRestSystemInfo, for cluster: BackupCatalog.ClusterHistoryContext?,
        among names: [String]
    )
        throws(BackupError) -> BackupCatalog
    {
        var (listing, places) = (WALArchiveListing(), [String: String]())
        for archive in info.archives {
            let (newest, path) = (archive.lastSegment ?? "", path(of: archive))
            try tool.run(["repo-ls", "--recurse", path], within: Self.listingTime, isWanted: isWanted) {
                line in
                // Segments newer than the last one that `pgbackrest info` reported are skipped. The listing
                // could miss a segment that arrives while it runs, yet include the next one, which would look
                // like a gap.
                let isLater = line.hasPrefix(newest.prefix(8)) && line.dropFirst(17).prefix(24) > newest[...]
                if !isLater || !line.contains("/") { listing.add(line) }
                if !line.contains("/") { places[line] = "\(path)/\(line)" }
            }
        }
        var (note, noteFailure): (RepositoryMetadata?, String?)
        if let place = places[RepositoryMetadata.name] {
            do { note = try RepositoryMetadata(try run("repo-get", place)) } catch {
                noteFailure = "\(error)"
            }
        }
        let foreign = Set(note?.foreignTimelines ?? []).union(
            cluster?.foreign(segments: listing.timelines, histories: listing.histories) ?? [])
        let (timeline, history, histories) = try history(
            of: cluster, info, listing.histories.subtracting(foreign), at: places)
        let segmentBytes = segmentBytes(among: listing.possibleSegmentBytes(info.samples), info)
        let survey = RestorableRangeAnalyzer(
            history: history, timeline: timeline, segmentBytes: segmentBytes,
            segments: listing.segments(ofBytes: segmentBytes), histories: histories,
            archived: cluster?.archived)
        var catalog = try survey.catalog(of: info.backups(among: names)) { name throws(BackupError) in
            for archive in info.archives {
                if let time = try time(ofSegment: name, in: path(of: archive)) { return time }
            }
            return nil
        }
        (catalog.systemIdentifier, catalog.version) = (info.systemIdentifier, info.version)
        (catalog.note, catalog.noteFailure, catalog.foreignTimelines) = (note, noteFailure, foreign.sorted())
        catalog.references = info.references
        catalog.markBroken(note?.brokenBackups ?? [])
        return catalog
    }

    private func run(_ arguments: String...) throws(BackupError) -> String {
        try tool.run(arguments, within: Self.commandTime, isWanted: isWanted)
    }

    /// Determines the timeline history that the catalog follows.
    ///
    /// - Parameter listed: The timelines that have a history file in the archive.
    /// - Returns: The newest timeline, its history, and `listed` without the timelines whose history file was
    ///   found to be only a placeholder. Only the newest files are checked for that.
    private func history(
        of cluster: BackupCatalog.ClusterHistoryContext?, _ info: PgBackRestSystemInfo,
        _ listed: Set<Timeline>,
        at places: [String: String]
    ) throws(BackupError) -> (Timeline, TimelineHistory, Set<Timeline>) {
        func archived(_ timeline: Timeline) throws(BackupError) -> TimelineHistory {
            guard let place = places[WALNames.history(timeline)] else { return TimelineHistory(parsing: "") }
            return TimelineHistory(parsing: try run("repo-get", place))
        }
        var real = listed
        guard let cluster else {
            // A timeline that began before the repository was created has no history file in the repository,
            // so the newest timeline of any backup serves as the fallback.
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
            let own: TimelineHistory?
            do { own = try WALDirectory(tool.instance.dataDirectory).history(oldest) } catch {
                throw BackupError("\(error)")
            }
            history = if let own, own.start != nil { own } else { try archived(oldest) }
        }
        history.branches += cluster.branches
        return (cluster.timeline, history, real)
    }

    private func segmentBytes(among sizes: [UInt64], _ info: PgBackRestSystemInfo) -> UInt64 {
        if sizes.count == 1 { return sizes[0] }
        // The local control file gives the segment size if it can be read. A witness or a node without data
        // has no control file.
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
        } catch {
            let why = DecodingFailure.explanation(of: error)
            throw BackupError("the output of pgbackrest repo-ls can't be read: \(why)")
        }
    }
}
