import Consensus

/// The rules for a standby that can't follow the primary as it is, although its WAL has not diverged
/// (docs/internals/wal.md: WAL that can't be replayed).
extension Rule {
    static let keepData = Rule(
        name: "keep-data",
        why: "The primary's WAL was reset, so it continues no other member's. This member keeps its data.",
        remedy: "copy any data that you need from that member, and then run `matriarch reinit` for it",
        applies: { node in
            guard node.postgres.report?.gate == .closed, let end = node.postgres.walEnd else { return false }
            return node.document?.hasReset(after: end) == true
        },
        action: { _ in
            .wait(
                "it keeps its data and does not follow, because the primary was promoted with WAL that had "
                    + "been reset. This member may have commits that the primary lacks")
        })

    static let distrustWAL = Rule(
        name: "distrust-wal",
        why:
            "A standby that can't replay all its WAL counts for no commit until it has fetched it again.",
        applies: { $0.store.data.state == .valid && $0.unreplayableWAL != nil },
        action: { node in
            var record = node.store.data
            record.state = .joining
            let text = "\(node.me) will fetch WAL again, because \(node.unreplayableWAL?.description ?? "")"
            return .update { [record] in
                $0.record(.note, .warning, text)
                $0.write(record)
            }
        })

    static let stuckAgain = Rule(
        name: "stuck-again",
        why: "Replay stops at the same record after the WAL was fetched again. The next attempt comes later.",
        remedy: "check the WAL of the upstream server with pg_waldump. If it is damaged there too, run "
            + "`matriarch reinit` for this member",
        applies: { node in
            guard let stuck = node.unreplayableWAL, stuck.wasReceived else { return false }
            return node.rejoin.hasJustReread(stuck, under: node.view.primary, at: node.now)
        },
        action: { .wait("\($0.unreplayableWAL?.description ?? ""). Fetching that WAL again has not helped") })

    static let rereadWAL = Rule(
        name: "reread-wal",
        why:
            "Postgres is restarted, because it is stuck in its WAL or aims at a timeline that was abandoned.",
        applies: { $0.aimsAtAbandonedTimeline || $0.needsRestartToRefetch },
        action: { node in
            guard node.mayTry(.rereadWAL), let end = node.postgres.walEnd else {
                return .wait(node.jobs.failureText)
            }
            let forks = node.unreplayableWAL == nil ? [] : node.knownForks
            return .order(.rereadWAL(timeline: end.timeline, forksToCut: forks))
        })
}

extension Node {
    /// The WAL that replay can't reach, once the gate is closed and that is certain. A paused standby is not
    /// repaired.
    fileprivate var unreplayableWAL: UnreplayableWAL? {
        guard let found = postgres.report?.unreplayable, postgres.report?.gate == .closed,
            !postgres.isReplayPaused
        else { return nil }
        return found
    }

    /// Whether Postgres must be restarted before it can fetch the damaged WAL again. That is so if it has
    /// received that WAL itself, and if it would go on to replay WAL that is not part of the cluster's
    /// history.
    fileprivate var needsRestartToRefetch: Bool {
        guard let stuck = unreplayableWAL, !rejoin.hasJustReread(stuck, under: view.primary, at: now) else {
            return false
        }
        return stuck.wasReceived || document?.historyRelation(of: stuck.end) == .diverged
    }

    fileprivate var aimsAtAbandonedTimeline: Bool {
        guard let ahead = postgres.report?.timelinesAhead, !ahead.isEmpty, postgres.report?.gate == .closed,
            let history = document?.activeLineages.map(\.timeline)
        else { return false }
        return !ahead.allSatisfy(history.contains)
    }
}
