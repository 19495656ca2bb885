import Consensus

/// The rules by which the Raft leader reserves a timeline and promotes its Postgres, or hands the leadership
/// to a better candidate (protocol: Promotion).
///
/// Each promotion has a `TimelineRecord` record in the cluster document. The record is *reserved* before the
/// promotion, so that no timeline ID is used twice, and becomes *open* when the promotion has succeeded.
extension Rule {
    static let burnPromotion = Rule(
        name: "burn-promotion",
        why: "This promotion is abandoned and Postgres is killed. It chose an unexpected timeline, "
            + "which standbys must not follow.",
        applies: { node in
            guard let promoted = node.leadership?.promotion.promoted, node.isReservedHere else {
                return false
            }
            return promoted.timeline != node.document?.primary?.timeline
        },
        action: { node in
            let timeline = node.leadership?.promotion.promoted?.timeline ?? 0
            let expected = node.document?.primary?.timeline ?? 0
            return .kill(
                "it was promoted to timeline \(timeline), but the cluster had assigned timeline "
                    + "\(expected) to this promotion. Standbys must not follow the wrong timeline")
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
                document.opening(promoted.timeline, at: promoted.switchLSN),
                "\(node.me) is primary on timeline \(promoted.timeline) from \(promoted.switchLSN)"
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

    static let reserveTimeline = Rule(
        name: "reserve-timeline",
        why: "A promotion waits until a majority has recorded its timeline number, so no number is reused.",
        applies: { node in
            guard node.needsFreeze, case .promote(let member) = node.chooseFreshest() else { return false }
            return member == node.me && node.postgres.report?.finalWALPosition != nil
        },
        action: { node in
            guard var document = node.document, let position = node.postgres.report?.finalWALPosition else {
                return .wait(nil)
            }
            if !document.counts(position, of: node.me) {
                document = document.recording(node.postgres.report?.forks ?? [], in: node.raft.term)
            }
            return .reserve(document.reserving(for: node.me, term: node.raft.term, from: position))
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
        case .promoted(let timeline, let switchLSN):
            leadership?.promotion.succeeded(on: timeline, at: switchLSN)
        case .done, .secured: leadership?.promotion.failed()
        case .failed, .impossible: failPromotion()
        }
    }

    private mutating func failPromotion() {
        leadership?.promotion.failed()
        failover.promotionFailed(at: now)
    }

    /// Marks the promotion as failed if the timeline was reserved `Timings.promoteTimeout` ago and the
    /// promotion could not even be started, because Postgres does not respond. Otherwise this member would
    /// stay the Raft leader forever, although another member could be promoted.
    mutating func enforcePromotionTimeout() {
        guard let since = leadership?.promotion.reservedAt, isReservedHere, jobs.foreground == nil,
            leadership?.promotion.promoted == nil,
            leadership?.promotion.hasFailed == false, now - since >= Timings.promoteTimeout
        else { return }
        failPromotion()
        let waited = Timings.promoteTimeout.milliseconds / 1000
        record(.failed, .warning, "\(me) could not be promoted within \(waited) s")
    }

    /// Writes the intent to promote to the state file, and proposes `document`, which reserves the new
    /// timeline for this member. Returns whether the document was proposed.
    mutating func reserveTimeline(by document: ClusterDocument) -> Bool {
        guard raft.canPropose else { return false }
        var record = store.data
        record.intent = .promoting(epoch: raft.term, timeline: document.maximumTimeline)
        write(record)
        return propose(document, "timeline \(document.maximumTimeline) is reserved for \(me)")
    }
}
