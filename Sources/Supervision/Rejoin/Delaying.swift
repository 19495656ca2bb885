import Consensus

// A standby tagged `delay` keeps its distance through restarts and failovers (protocol: Delayed standbys).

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
            node.isLastResort && node.postgres.state == .standby && node.isKeptBehind && !node.isReplayPaused
                && node.postgres.applied?.replayDelay != .zero && node.jobs.background == nil
                && node.mayTry(.configure)
        },
        action: { Rule.configureStandby.action($0) })

    static let awaitDelay = Rule(
        name: "await-delay",
        why: "A delayed or paused standby connects to its upstream server only after it has replayed "
            + "its local WAL.",
        applies: { ($0.isWorkingOffDelay || $0.isReplayPaused) && $0.postgres.report?.gate == .closed },
        action: { node in
            guard Rule.configureStandby.applies(node) else {
                return .wait(node.postgres.report?.unpromotable)
            }
            return Rule.configureStandby.action(node)
        })
}

extension Node {
    /// A fresh copy has no past to keep, and would not stream for as long as the delay lasts.
    var replayDelay: Duration? { rejoin.isFreshCopy ? nil : settings.replayDelay }

    /// A forced quorum has left no other member to promote.
    var isLastResort: Bool {
        guard let document, let override = document.pendingOverride, override.kind == .quorum else {
            return false
        }
        let able = document.voters.all.filter { document.member($0)?.neverLeads == false }
        return (override.target.map { [$0] } ?? able) == [me]
    }

    /// This delayed standby receives nothing, and that is in order.
    var isWorkingOffDelay: Bool {
        replayDelay != nil && postgres.state == .standby && postgres.report?.hasBacklog == true
    }

    /// Whether the timelines of the local WAL mean what the document says.
    private var hasKnownHistory: Bool { store.data.isStray != true && store.data.lostBranches == nil }

    /// Where the history leaves each former timeline.
    var forksToCut: [Position] {
        guard replayDelay != nil, hasKnownHistory, let document else { return [] }
        return document.activeLineages.compactMap { lineage in
            lineage.parent.flatMap { parent in lineage.switchLSN.map { Position(timeline: parent, lsn: $0) } }
        }
    }

    /// Paused replay passes no fork.
    fileprivate var isHeadingPastFork: Bool {
        guard isWorkingOffDelay, hasKnownHistory, hasPrimaryBeacon, let report = postgres.report,
            report.gate == .closed, !isReplayPaused,
            postgres.startedFor != view.primary?.timeline
        else { return false }
        if report.settled != nil { return awaitsReplay }
        return report.position.flatMap { document?.standing(of: $0) } == .ancestor
    }
}
