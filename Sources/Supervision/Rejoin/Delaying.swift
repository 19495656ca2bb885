import Consensus

// This file handles a standby tagged `delay`, which replays WAL a fixed time after the primary. The rules
// preserve that delay across restarts and failovers (docs/internals/rejoin.md: Delayed standbys).

extension Rule {
    static let stopBeforeFork = Rule(
        name: "stop-before-fork",
        why:
            "The agent restarts this delayed standby and moves WAL that the new primary lacks out of "
            + "pg_wal, to avoid a rewind.",
        applies: { $0.isHeadingPastFork && $0.mayTry(.stop) },
        action: { .order(.stop(bound: $0.settings.stopTimeout)) })

    static let endDelay = Rule(
        name: "end-delay",
        why: "A delayed standby that is to be promoted after `matriarch quorum force` replays all its "
            + "WAL without delay.",
        applies: { node in
            node.isLastResort && node.postgres.state == .standby && node.isKeptBehind
                && !node.postgres.isReplayPaused
                && node.postgres.applied?.replayDelay != .zero && node.jobs.background == nil
                && node.mayTry(.configure)
        },
        action: { Rule.configureStandby.action($0) })

    static let awaitDelay = Rule(
        name: "await-delay",
        why: "A delayed or paused standby connects to its upstream server only after it has replayed "
            + "its local WAL.",
        applies: {
            ($0.isWorkingOffDelay || $0.postgres.isReplayPaused) && $0.postgres.report?.gate == .closed
        },
        action: { node in
            guard Rule.configureStandby.applies(node) else {
                return .wait(node.postgres.report?.unpromotable)
            }
            return Rule.configureStandby.action(node)
        })
}

extension Node {
    /// The replay delay to apply, or nil for none. Newly cloned or rewound data is not delayed until it is
    /// valid: it has no older state to preserve, and it would not start streaming until the delay had passed.
    var replayDelay: Duration? { rejoin.isFreshCopy ? nil : settings.replayDelay }

    /// Whether `matriarch quorum force` has left this member as the only one that can be promoted, or has
    /// named it as the target.
    fileprivate var isLastResort: Bool {
        guard let document, let override = document.pendingOverride, override.kind == .quorum else {
            return false
        }
        let able = document.voters.all.filter { document.member($0)?.neverLeads == false }
        return (override.target.map { [$0] } ?? able) == [me]
    }

    /// Whether this is a delayed standby that still has local WAL to replay. Postgres does not stream until
    /// that WAL is replayed, so receiving no WAL is normal in this state.
    var isWorkingOffDelay: Bool {
        replayDelay != nil && postgres.state == .standby && postgres.report?.hasBacklog == true
    }

    /// Whether the timeline numbers in the local WAL refer to the same timelines as in the cluster document.
    private var hasKnownHistory: Bool { store.data.isStray != true && store.data.lostBranches == nil }

    /// The positions past which the agent moves local WAL out of pg_wal before a delayed standby starts. The
    /// list is empty if this standby is not delayed.
    var forksToCut: [WALPosition] { replayDelay == nil ? [] : knownForks }

    /// The positions at which the cluster's history left each earlier timeline. The list is empty if the
    /// local timelines may not be the cluster's.
    var knownForks: [WALPosition] {
        guard hasKnownHistory, let document else { return [] }
        return document.activeLineages.compactMap { lineage in
            lineage.parent.flatMap { parent in
                lineage.switchLSN.map { WALPosition(timeline: parent, lsn: $0) }
            }
        }
    }

    /// Whether this delayed standby may be about to replay WAL past the point where the cluster's history
    /// left its timeline, which would make a rewind necessary. It is false while replay is paused, because
    /// paused replay can't pass that point.
    fileprivate var isHeadingPastFork: Bool {
        guard isWorkingOffDelay, hasKnownHistory, hasPrimaryBeacon, let report = postgres.report,
            report.gate == .closed, !postgres.isReplayPaused,
            postgres.startedFor != view.primary?.timeline
        else { return false }
        if report.finalWALPosition != nil { return awaitsReplay }
        return report.position.flatMap { document?.historyRelation(of: $0) } == .ancestor
    }

    /// The replay delay that Postgres should have as a standby; nil if it is not a delayed standby. The delay
    /// is zero when this member is the last one that can be promoted.
    var replayDelayToApply: Duration? { isLastResort ? .zero : replayDelay }
}
