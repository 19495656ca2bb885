import Consensus

/// The rule that fetches WAL in advance for a newly cloned or rewound standby. Postgres starts streaming only
/// after it has replayed its local WAL, and by then the primary may have removed the WAL that comes next.
extension Rule {
    static let fetchAhead = Rule(
        name: "fetch-ahead",
        why: "While Postgres still replays its local WAL, the agent fetches newer WAL now, because "
            + "the primary may remove it.",
        applies: { $0.planToFetchAhead != nil },
        action: { node in node.planToFetchAhead.map { .order(.fetchWAL($0)) } ?? .wait(nil) })
}

extension Node {
    /// The lag, in bytes, up to which no WAL is fetched in advance from the primary. Every primary retains
    /// more WAL than this for a member.
    private static let keptBytes: UInt64 = 256 << 20
    /// The range of the replay backlog, in bytes, within which WAL is fetched from the backup repository. The
    /// repository does not lose WAL, so the fetch can wait until shortly before replay needs that WAL.
    private static let repositoryFetchBacklog: ClosedRange<UInt64> = (64 << 20)...(1 << 30)

    /// The number of bytes by which the local replay is behind the primary, or nil if either position is
    /// unknown.
    var ownReplayLag: UInt64? {
        guard let end = postgres.report?.endInFiles, let newest = freshBeacon?.position else { return nil }
        return replay.backlog + end.lsn.behind(newest.lsn)
    }

    /// The plan for fetching WAL in advance, or nil if no fetch is due. WAL is fetched only while the data is
    /// `joining` (still catching up). Such a member reports no WAL position to a failover, so its WAL may
    /// safely grow.
    fileprivate var planToFetchAhead: WALFetchPlan? {
        guard store.data.state == .joining, let end = postgres.report?.endInFiles, isSourceReachable,
            let source = view.joiningUpstream, let newest = freshBeacon?.position, !view.followsSource,
            end.timeline == source.timeline, store.data.isStray != true, store.data.unproven == nil,
            !store.data.isOnLostBranch(end),
            isWorkingOffBacklog, !space.isSaving, mayTry(.fetchWAL),
            let oldest = freshBeacon?.slots?.oldestLog
        else { return nil }
        let plan = WALFetchPlan(
            policies: repositoriesToRead, source: source, end: end, oldest: oldest, newest: newest.lsn)
        if end.lsn < oldest {
            return !plan.policies.isEmpty && Node.repositoryFetchBacklog.contains(replay.backlog) ? plan : nil
        }
        // Fetch again only if the lag has shrunk since the last fetch. Otherwise a member that replays more
        // slowly than the primary writes would keep fetching and never start to stream.
        let isGaining = ownReplayLag ?? .max < rejoin.lagAtFetch ?? .max
        return isGaining && hasMuchToReplay(me) && end.lsn.behind(newest.lsn) > Node.keptBytes ? plan : nil
    }
}
