import Consensus

/// The rules by which the Raft leader reserves a timeline and promotes its Postgres, or hands the leadership
/// to a better candidate (protocol: Promotion).
///
/// Each promotion has a `TimelineRecord` record in the cluster document. The record is *reserved* before the
/// promotion, so that no timeline ID is used twice, and becomes *open* when the promotion has succeeded.
extension Rule {
    static let burnPromotion = Rule(
        name: "burn-promotion",
        why: "This promotion is abandoned and Postgres is killed. Standbys must not follow it, "
            + "because it is not as reserved.",
        applies: { node in
            guard let promoted = node.leadership?.promotion.promoted, node.isReservedHere else {
                return false
            }
            return node.view.lineage?.isFulfilled(by: promoted) != true
        },
        action: { node in
            guard let fork = node.leadership?.promotion.promoted, let reserved = node.view.lineage else {
                return .wait(nil)
            }
            return .kill(
                "it was promoted to timeline \(fork.child) from \(fork.lsn) on timeline \(fork.parent), but "
                    + "the cluster had reserved timeline \(reserved.timeline) from "
                    + "\(reserved.start?.description ?? "its WAL"). Standbys must not follow it"
            )
        })

    static let openLineage = Rule(
        name: "open-lineage",
        why: "The successful promotion is being recorded in the cluster, so that standbys may follow the "
            + "new timeline.",
        applies: {
            $0.isReservedHere && $0.leadership?.promotion.promoted != nil && $0.fence.isPostgresAlive
        },
        action: { node in
            guard let document = node.document, let promoted = node.leadership?.promotion.promoted else {
                return .wait(nil)
            }
            return .propose(
                document.opening(promoted.child, at: promoted.lsn),
                "\(node.me) is primary on timeline \(promoted.child) from \(promoted.lsn)"
            )
        })

    static let promotionFailed = Rule(
        name: "promotion-failed",
        why: "After a failed promotion Postgres is killed: the next attempt needs a new election and a "
            + "new timeline.",
        applies: {
            $0.isReservedHere && $0.leadership?.promotion.hasFailed == true && $0.fence.isPostgresAlive
                && $0.fence.armedEpoch != nil
        },
        action: { _ in .kill("its promotion failed") })

    static let promote = Rule(
        name: "promote",
        why: "Promotion is safe now: replication has stopped, a timeline is reserved and fencing is active.",
        applies: { node in
            node.isReservedHere && node.fence.armedEpoch == node.raft.term && node.postgres.state == .standby
                && node.store.data.intent == node.promotionIntent
                && node.leadership?.promotion.promoted == nil
                && node.leadership?.promotion.hasFailed != true
        },
        action: { node in
            guard let document = node.document, let primary = document.primary else { return .wait(nil) }
            var plan = document.promotionPlan(to: primary.timeline)
            node.complete(&plan)
            return .order(.promote(plan))
        })

    static let awaitPromotion = Rule(
        name: "await-promotion",
        why: "This member was chosen as primary, and its promotion has not finished.",
        remedy: "read the server log on that member: it shows the promotion's progress or its error",
        applies: { $0.isReservedHere },
        action: { node in .wait(node.jobs.failureText ?? "Postgres is being promoted") })

    static let transfer = Rule(
        name: "transfer",
        why: "The Raft leadership is handed to the best candidate for promotion, because "
            + "only the leader can be promoted.",
        applies: { node in
            guard node.needsFreeze, node.raft.canPropose, node.fence.armedEpoch == nil,
                case .promote(let member) = node.chooseFreshest()
            else { return false }
            return member != node.me
        },
        action: { node in
            guard case .promote(let member) = node.chooseFreshest() else { return .wait(nil) }
            let merit: String =
                node.hasMuchToReplay(node.me)
                ? "can accept writes sooner (\(node.me) still has much WAL to replay)"
                : "has more WAL or is otherwise preferred"
            let isReadier = node.merit(of: member).grade > node.merit(of: node.me).grade
            let why: String = isReadier ? "\(node.me) is not ready" : "\(member) \(merit)"
            return .release(
                to: member,
                "\(node.me) lets \(member) become the primary instead, "
                    + "because \(why)")
        })

    static let rereadBeforePromotion = Rule(
        name: "reread-before-promotion",
        why:
            "A Postgres that aims at another timeline or is stuck in its WAL restarts before a promotion.",
        applies: { $0.needsFreeze && $0.mustRereadAsSuccessor },
        action: { node in
            if case .pull(let source, _) = node.chooseFreshest(),
                let stuck = node.postgres.report?.unreplayable,
                node.rejoin.hasJustReread(stuck, under: node.view.primary, at: node.now)
            {
                return .wait(
                    "no member is promoted, because the WAL that \(node.me) fetches from \(source) is "
                        + "damaged after \(stuck.start). Bring back a member that has this WAL; "
                        + "`matriarch failover --force` promotes anyway")
            }
            guard node.mayTry(.rereadWAL), let end = node.postgres.report?.finalWALPosition else {
                return .wait(node.jobs.failureText)
            }
            return .order(.rereadWAL(timeline: end.timeline))
        })

    static let awaitOwnReplay = Rule(
        name: "await-own-replay",
        why: "A member is promoted only when replay has shown that all its WAL can be read.",
        applies: {
            $0.needsFreeze && $0.postgres.report?.hasUncheckedWAL == true
                && $0.chooseFreshest() == .promote($0.me)
        },
        action: { .wait("\($0.me) is replaying its WAL before its promotion") })

    static let reserveTimeline = Rule(
        name: "reserve-timeline",
        why: "A promotion waits until a majority has recorded its timeline number, so no number is reused.",
        applies: { node in
            guard node.needsFreeze, case .promote(let member) = node.chooseFreshest() else { return false }
            return member == node.me && node.postgres.report?.finalWALPosition != nil
        },
        action: { node in
            guard var document = node.document, let position = node.postgres.walEnd else {
                return .wait(nil)
            }
            let forks = node.postgres.report?.forks ?? []
            if document.isReset(node.postgres.report) { document.walResetEpoch = node.raft.term }
            if !document.counts(position, of: node.me) {
                document = document.recording(forks, in: node.raft.term)
            }
            document = document.reserving(
                for: node.me, term: node.raft.term, from: position, after: forks.last)
            document.timelineNaming = TimelineNaming(epoch: node.raft.term, exempt: node.membersOfLastRelease)
            return .reserve(document)
        })

    static let stepAside = Rule(
        name: "step-aside",
        why:
            "A leader that can't determine where its own WAL ends would block the failover, so "
            + "it steps down.",
        applies: { $0.replacementLeader != nil },
        action: { node in
            .release(
                to: node.replacementLeader,
                "\(node.me) can't determine where its own WAL ends, so it hands the failover over to "
                    + "\(node.replacementLeader?.name ?? "another member")")
        })

    static let awaitFreeze = Rule(
        name: "await-freeze",
        why: "The leader must know how much WAL the members have before it promotes one.",
        remedy: "if this persists, bring back the members that `matriarch status` shows as unreachable, "
            + "so that the failover loses no data",
        applies: { $0.needsFreeze },
        action: { node in
            switch node.chooseFreshest() {
            case .wait(let reason): return .wait(reason)
            case .pull(let member, let position):
                let hint =
                    node.leadership?.promotion.hasRepeatedPull == true
                    ? ", which has not succeeded so far; \(OperatorOverride.forceFailoverHint)" : ""
                return .wait("fetching WAL from \(member) up to \(position)\(hint)")
            case .promote: return .wait(nil)
            }
        })
}

extension Node {
    /// Whether this member is the Raft leader and has reserved a timeline for its own promotion in the
    /// current term, but the success of that promotion is not committed yet.
    var isReservedHere: Bool {
        guard isLeader, let primary = view.primary else { return false }
        return primary.member == me && primary.epoch == raft.term && view.lineage?.status == .reserved
    }

    /// Whether this leader is the member to promote, and its Postgres must be restarted first. A Postgres
    /// that aims at a later timeline would record that timeline as an ancestor. One that is stuck can't fetch
    /// missing WAL.
    fileprivate var mustRereadAsSuccessor: Bool {
        guard let report = postgres.report, postgres.state == .standby, report.finalWALPosition != nil,
            !report.timelinesAhead.isEmpty || report.unreplayable?.wasReceived == true
        else { return false }
        switch chooseFreshest() {
        case .promote(let member):
            return member == me && !report.timelinesAhead.isEmpty && !report.hasUncheckedWAL
        case .pull: return true
        case .wait: return false
        }
    }

    /// The value that the state file must hold before this member's Postgres is promoted: the current term
    /// and the reserved timeline.
    fileprivate var promotionIntent: PostgresRoleIntent {
        .promoting(epoch: raft.term, timeline: document?.primary?.timeline ?? 0)
    }

    /// Handles the outcome of the operation that promotes the local Postgres.
    mutating func concludePromotion(_ plan: PromotionPlan, _ outcome: PostgresOutcome) {
        // The outcome counts if it is for the timeline that was reserved in this term, regardless of what the
        // guard has reported since.
        guard isReservedHere, document?.primary?.timeline == plan.timeline else { return }
        switch outcome.result {
        case .promoted(let fork): leadership?.promotion.succeeded(with: fork)
        case .done, .secured: leadership?.promotion.failed()
        case .failed, .impossible: failPromotion()
        }
    }

    private mutating func failPromotion() {
        leadership?.promotion.failed()
        failover.promotionFailed(at: now)
    }

    /// Marks the promotion as failed if it could not even be started within `Timings.promoteTimeout`, because
    /// replay makes no progress or Postgres does not respond. Otherwise this member would stay the Raft
    /// leader forever, although another member could be promoted.
    mutating func enforcePromotionTimeout() {
        if decision.rule == Rule.awaitOwnReplay.name, failedPromotion == nil,
            now - max(ruleSince, replay.advancedAt ?? ruleSince) >= Timings.promoteTimeout
        {
            failover.promotionFailed(at: now)
            return record(.failed, .warning, "\(me) can't be promoted, because its replay makes no progress")
        }
        guard let since = leadership?.promotion.reservedAt, isReservedHere, jobs.foreground == nil,
            leadership?.promotion.promoted == nil,
            leadership?.promotion.hasFailed == false, now - since >= Timings.promoteTimeout
        else { return }
        failPromotion()
        let waited = Timings.promoteTimeout.milliseconds / 1000
        record(.failed, .warning, "\(me) could not be promoted within \(waited) s")
    }

    /// Raises the alarm `commits-lost` if this member's promotion at `position` may discard commits.
    ///
    /// - Parameter document: The cluster document before the promotion is reserved in it.
    private mutating func reportCommitsLeft(after position: WALPosition, _ document: ClusterDocument) {
        guard let promotion = leadership?.promotion, mayLoseCommits(after: position, document, promotion),
            let former = document.primary?.member
        else { return }
        let known = position.lsn.behind(furthestKnown(position, document, promotion).lsn)
        let period =
            peers.trail.time(atOrBefore: position.lsn).map { "in the \((now - $0).wholeSeconds + 1) s" }
            ?? "in a period of unknown length"
        let loses = known > 0 ? "discards at least \(known.byteSize) of WAL, with any" : "may discard"
        alarms.reportLoss(
            "this failover \(loses) commits that \(former) acknowledged after WAL position \(position), "
                + "\(period) before this alarm. That WAL is in pg_wal on \(former), and moves to "
                + "<data_directory>.diverged when \(former) rejoins",
            in: raft.term, on: me, at: now)
    }

    /// Writes the intent to promote to the state file, and proposes `document`, which reserves the new
    /// timeline for this member. Returns whether the document was proposed.
    mutating func reserveTimeline(by document: ClusterDocument) -> Bool {
        guard raft.canPropose else { return false }
        if let before = self.document, let start = document.currentLineage?.start {
            reportCommitsLeft(after: start, before)
        }
        var record = store.data
        record.intent = .promoting(epoch: raft.term, timeline: document.maximumTimeline)
        write(record)
        return propose(document, "timeline \(document.maximumTimeline) is reserved for \(me)")
    }
}
