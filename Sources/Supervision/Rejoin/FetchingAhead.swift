import Consensus

extension Rule {
    static let fetchAhead = Rule(
        name: "fetch-ahead",
        why: "While Postgres still replays its local WAL, the agent fetches newer WAL now, because "
            + "the primary may remove it.",
        applies: { $0.planToFetchAhead != nil },
        action: { node in node.planToFetchAhead.map { .order(.fetchWAL($0)) } ?? .wait(nil) })
}

extension Node {
    /// Every primary keeps more for a member.
    private static let keptBytes: UInt64 = 256 << 20
    /// A repository loses nothing, so the next WAL comes from it only shortly before replay needs it.
    private static let lastStretch: ClosedRange<UInt64> = (64 << 20)...(1 << 30)

    /// How far the local replay is behind the primary.
    var ownReplayLag: UInt64? {
        guard let end = postgres.report?.endInFiles, let newest = freshBeacon?.position else { return nil }
        return replay.backlog + end.lsn.behind(newest.lsn)
    }

    /// Only for joining data, whose WAL answers no freeze.
    fileprivate var planToFetchAhead: WALFetchPlan? {
        guard store.data.state == .joining, let end = postgres.report?.endInFiles, isSourceReachable,
            let source = view.joiningUpstream, let newest = freshBeacon?.position, !view.followsSource,
            end.timeline == source.timeline, store.data.isStray != true, store.data.unproven == nil,
            !isOnLostBranch(end),
            isWorkingOffBacklog, !space.isSaving, mayTry(.fetchWAL),
            let oldest = freshBeacon?.slots?.oldestLog
        else { return nil }
        let plan = WALFetchPlan(
            policies: repositoriesToRead, source: source, end: end, oldest: oldest, newest: newest.lsn)
        if end.lsn < oldest {
            return !plan.policies.isEmpty && Node.lastStretch.contains(replay.backlog) ? plan : nil
        }
        // A member that replays more slowly than the primary writes would otherwise never stream.
        let isGaining = ownReplayLag ?? .max < rejoin.lagAtFetch ?? .max
        return isGaining && hasMuchToReplay(me) && end.lsn.behind(newest.lsn) > Node.keptBytes ? plan : nil
    }
}
