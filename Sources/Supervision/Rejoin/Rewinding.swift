import Consensus

/// The rules for a member whose WAL has diverged from the cluster's timeline history. The member is rewound
/// with pg_rewind if possible, and cloned otherwise (docs/internals/rejoin.md: Rewinding).
extension Rule {
    static let stopForRewind = Rule(
        name: "stop-for-rewind", why: "pg_rewind needs a data directory that was shut down cleanly.",
        applies: {
            $0.store.data.state == .rewinding && $0.rejoin.isRewindPending && $0.fence.isPostgresAlive
        },
        action: { .order(.stop(bound: $0.settings.stopTimeout, isPatient: true)) })

    static let rewind = Rule(
        name: "rewind",
        why: "pg_rewind copies only what differs from the primary.",
        applies: { $0.store.data.state == .rewinding && $0.rejoin.isRewindPending },
        action: { node in
            guard node.hasCheckpointedSource else {
                return .wait(
                    "waiting for a primary that has completed a checkpoint, which pg_rewind needs as "
                        + "its source")
            }
            guard let plan = node.rewindPlan else {
                return .giveUp(
                    node.cloningRecord,
                    "its timeline is no longer in the cluster's timeline history, so its data will be "
                        + "cloned again")
            }
            return .order(.rewind(plan))
        })

    static let tornRewind = Rule(
        name: "torn-rewind",
        why: "An interrupted pg_rewind leaves the data directory unusable, so it is cloned again.",
        applies: { $0.store.data.state == .rewinding || $0.postgres.report?.isTorn == true },
        action: { .giveUp($0.cloningRecord, "a rewind was interrupted, so the data will be cloned again") })

    static let markRewinding = Rule(
        name: "mark-rewinding",
        why: "This member's WAL diverged from the primary's timeline, so its data is rewound.",
        applies: { $0.hasDiverged && $0.isWorthRewinding },
        action: { node in
            guard node.mayTry(.rewind) else { return .wait(node.jobs.failureText) }
            guard node.hasCheckpointedSource else {
                return .wait(
                    "waiting for the primary's first checkpoint on its timeline, which pg_rewind needs")
            }
            return .giveUp(node.rewindingRecord, node.divergence?.description ?? "")
        })

    static let diverged = Rule(
        name: "diverged",
        why: "This member's WAL diverged and can't be rewound, so its data is cloned again.",
        applies: { $0.hasDiverged },
        action: { node in
            let reason = node.jobs.failure(of: .rewind).map(\.reason).map { "it can't be rewound (\($0))" }
            if node.document?.isReset(node.postgres.report) == true {
                var record = node.cloningRecord
                record.isStray = true
                return .giveUp(record, "its data will be cloned again, because \(ClusterDocument.resetText)")
            }
            if node.store.data.isStray == true {
                return .giveUp(
                    node.cloningRecord,
                    "its data will be cloned again, because Postgres ran outside the agent's control and "
                        + "wrote WAL that the cluster does not have"
                )
            }
            let otherwise =
                node.mayRewind
                ? "the point where it diverged is not known"
                : "pg_rewind can't be used in a standby cluster that was not demoted from a primary cluster"
            return .giveUp(
                node.cloningRecord,
                "its WAL, which ends at \(node.postgres.walEnd?.description ?? ""), has diverged from the "
                    + "cluster's history, and \(reason ?? otherwise). Its data will be cloned again"
            )
        })
}

extension Node {
    /// The number of consecutive rewinds that may fail without changing any data. After that many failures
    /// the data is cloned instead.
    private static let rewindLimit = 3

    /// Whether the data was changed outside the agent's control, by a promotion, a start or a reset of the
    /// WAL.
    private var isStray: Bool { store.data.isStray == true || document?.isReset(postgres.report) == true }

    /// Whether the local WAL contains records that are not part of the cluster's history. This is decided
    /// only while the gate is closed, which means that the walreceiver can't connect and the WAL can't grow.
    var hasDiverged: Bool {
        guard postgres.report?.gate == .closed, let end = postgres.walEnd, let document, !isPastSourceHistory
        else {
            return false
        }
        if isStray || store.data.isOnLostBranch(end) { return true }
        switch document.historyRelation(of: end) {
        case .diverged, .unknown: return true
        case .current, .ancestor: return false
        }
    }

    /// Whether the agent must wait for replay before it knows if the local WAL has diverged. The local WAL
    /// extends past the point where the cluster's history left this timeline, but the excess may be only a
    /// partial record.
    var awaitsReplay: Bool {
        guard let report = postgres.report, report.gate == .closed, report.state == .standby,
            !report.hasReplayedAll,
            let settled = report.finalWALPosition, let replayed = report.replayed, let document
        else { return false }
        return document.historyRelation(of: settled) == .diverged
            && document.historyRelation(of: WALPosition(timeline: settled.timeline, lsn: replayed))
                == .ancestor
    }

    /// Where the local WAL diverged from the cluster's history, or nil if no such point is known. It is also
    /// nil for data that was promoted or started by hand, whose WAL only appears to be on one of the
    /// cluster's timelines.
    var divergence: WALDivergence? {
        guard !isStray, let walEnd = postgres.walEnd else { return nil }
        return document?.divergence(of: walEnd, knowing: store.data.lostBranches ?? [])
    }

    /// Whether pg_rewind can be used. A standby cluster can use it only if it was demoted from a primary
    /// cluster: pg_rewind reads files on the source cluster, and the replication role there is granted that
    /// privilege when the source cluster is promoted.
    fileprivate var mayRewind: Bool { !view.followsSource || followsAfterDemotion }

    var isWorthRewinding: Bool {
        guard let divergence, jobs.failureCount(of: .rewind) < Node.rewindLimit, mayRewind else {
            return false
        }
        // Postgres distinguishes histories only by timeline number. So WAL on an abandoned branch can't be
        // rewound if the cluster's history uses the same timeline number.
        return !store.data.isOnLostBranch(divergence.end) || document?.lineage(divergence.end.timeline) == nil
    }

    fileprivate var rewindingRecord: LocalDataRecord {
        var record = cloningRecord
        record.state = .rewinding
        return record
    }

    /// Whether the primary is reachable and has completed a checkpoint on its current timeline. Before that
    /// checkpoint, pg_rewind assumes that a newly promoted primary is still on the old timeline. In a standby
    /// cluster the primary belongs to another cluster, so the checkpoint is checked later, by the rewind
    /// operation itself.
    fileprivate var hasCheckpointedSource: Bool {
        if view.followsSource { return isSourceReachable && sourcePrimary != nil }
        return isSourceReachable && freshBeacon?.checkpointTimeline == document?.primary?.timeline
    }

    var rewindSource: Upstream? {
        view.followsSource ? sourcePrimary.flatMap { document?.upstream(at: $0) } : view.joiningUpstream
    }

    /// The plan for pg_rewind, or nil if the source or the point of divergence is unknown. The plan is built
    /// from the latest cluster document, because the primary may have changed since the rewind was recorded
    /// in the state file.
    fileprivate var rewindPlan: RewindPlan? {
        guard let source = rewindSource, let document, let system = document.systemIdentifier,
            let end = store.data.divergence?.end,
            let divergence = document.divergence(of: end, knowing: store.data.lostBranches ?? [])
        else { return nil }
        let others = document.members.filter { $0.kind == .data && $0.id != me && $0.id != source.member }
        let siblings = view.followsSource ? [] : others.map { view.redirecting(source, to: $0) }
        return RewindPlan(
            member: me, source: source, siblings: siblings, repositories: repositoriesToRead,
            systemIdentifier: system, divergence: divergence)
    }

    mutating func concludeRewind(_ outcome: PostgresOutcome, begun: Instant) {
        rejoin.rewindEnded()
        guard store.data.state == .rewinding else { return }
        switch outcome.result {
        case .done, .promoted, .secured: becomeJoining(afterCopySince: begun)
        // A failed rewind has changed no data, so the rules examine the data again from the start. The record
        // of abandoned branches (`lostBranches`) is still correct and is kept.
        case .failed:
            rejoin.copied()
            var record = store.data
            record.state = .joining
            record.divergence = nil
            record.unproven = record.unproven.map { _ in .joining }
            write(record)
        case .impossible(let reason):
            var record = store.data
            record.state = .cloning
            self.record(.cloning, .warning, "\(me) can't be rewound and will be cloned again: \(reason)")
            write(record)
        }
    }
}
