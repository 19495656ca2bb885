import Consensus

/// The rules of the *freeze*, the step of a failover in which the standbys stop receiving WAL and report
/// where their WAL ends (protocol: Freeze). After the freeze, the old primary gets no more acknowledgements
/// from them, and their positions can be compared.
///
/// A standby is frozen by closing its *gate*: the agent removes a file that the walreceiver needs in order to
/// connect.
extension Rule {
    static let startFrozen = Rule(
        name: "start-frozen",
        why: "Postgres is being started as a standby, so that it can replay its WAL and report where "
            + "that WAL ends.",
        applies: { node in
            node.postgres.state == .stopped && node.hasUsableData && !node.canReopen
                && node.startObstacle == nil
                && node.mayTry(.startStandby)
        },
        action: { node in
            guard var configuration = node.managedConfiguration(asPrimary: false) else {
                return .wait(nil)
            }
            configuration.isKnownStandby = node.store.data.isKnownStandby
            configuration.forksToCut = node.forksToCut
            return .order(.startStandby(configuration))
        })

    static let freeze = Rule(
        name: "freeze",
        why: "Replication stops, so that an old primary gets no more acknowledgements from this standby.",
        applies: { node in
            node.postgres.state == .standby && node.isHeldFrozen && node.postgres.report?.gate == .open
                && node.mayTry(.freeze) && !node.isPulling
        },
        action: { _ in .order(.freeze) })

    static let clearReplay = Rule(
        name: "clear-replay",
        why: "Sessions that block WAL replay are terminated, because a failover must know where this "
            + "standby's WAL ends.",
        applies: { node in
            node.postgres.state == .standby && node.postgres.report?.gate == .closed
                && (node.postgres.report?.finalWALPosition == nil || node.awaitsReplay
                    || node.needsReplayAsProof)
                && node.postgres.report?.isReplayHeldUp == true
                && node.fence.armedEpoch == nil && node.mayTry(.freeze)
        },
        action: { _ in .order(.freeze) })

    static let readLogEnd = Rule(
        name: "read-log-end",
        why:
            "This standby can't be queried before it is consistent, so it is stopped to read its WAL "
            + "position from disk.",
        applies: { node in
            node.postgres.state == .starting && node.postgres.report?.awaitsLog == true
                && node.fence.armedEpoch == nil
                && (node.postgres.report?.gate == .closed || node.isHeldFrozen || !node.streamsAsDesired)
                && node.mayTry(.freeze)
        },
        action: { _ in .order(.freeze) })

    static let raiseSettings = Rule(
        name: "raise-settings",
        why: "WAL replay has paused because some settings are lower than on the primary. Postgres is "
            + "restarted to raise them.",
        applies: { $0.mustRaiseSettings },
        action: { .order(.stop(bound: $0.settings.stopTimeout)) })

    static let heldFrozen = Rule(
        name: "held-frozen",
        why: "Replication stays stopped during a failover until the cluster has recorded its new primary.",
        applies: { $0.isHeldFrozen && !$0.isLeader },
        action: { node in
            if node.mustAdmitMovedMember { return Rule.configureStandby.action(node) }
            let leader = node.raft.leader?.name ?? "a leader"
            return .wait(
                "replication is stopped for the failover in term \(node.store.data.frozenTerm), "
                    + "waiting for \(leader)"
            )
        })
}

extension FreezeAnswer {
    /// Marks the answer as that of a standby that can't be promoted yet, because it is still replaying its
    /// WAL. `end` is the furthest position at which that WAL can end.
    mutating func stillReplays(upTo end: WALPosition) {
        endInFiles = end
        unpromotable = unpromotable ?? "it is still replaying its WAL"
    }

    /// What the member has found wrong with its WAL, for a message; nil if it has found nothing.
    var flaw: String? {
        if isReset == true { return ClusterDocument.resetText }
        return unreplayableUpTo.map {
            "a damaged or missing record keeps it from replaying its WAL up to \($0)"
        }
    }
}

extension Node {
    /// Whether this member is the Raft leader and must promote a new primary. Before the promotion, the
    /// members must be frozen, which means that they stop receiving WAL.
    var needsFreeze: Bool {
        guard isLeader, let document, document.systemIdentifier != nil, !isBarredByPause, mayMakePrimary
        else {
            return false
        }
        // Until the leader has committed an entry of its own term, it does not know which document is final.
        // If either the accepted or the committed document names it as the primary, it may be able to
        // continue in that role, so it must not freeze the standbys yet.
        let accepted = raft.hard.accepted?.document.primary?.member
        guard raft.hasOwnCommit || (accepted != me && document.primary?.member != me) else { return false }
        if document.primary?.member == me, document.primary?.epoch == raft.term { return false }
        if hasProposedResume || suspendedUntil != nil { return false }
        return postgres.report != nil && !mayResume && !canReopen
    }

    /// Whether a promotion, or following a new timeline, waits until replay has checked the local WAL.
    fileprivate var needsReplayAsProof: Bool {
        guard postgres.report?.hasUncheckedWAL == true else { return false }
        return needsFreeze
            ? chooseFreshest() == .promote(me) : document?.isShortOfTimeline(postgres.report) == true
    }

    /// Whether this frozen standby must update its pg_hba.conf now, because a member has a new address. That
    /// member may be the Raft leader, and may have to fetch WAL from this standby before its promotion.
    fileprivate var mustAdmitMovedMember: Bool {
        guard postgres.state == .standby, jobs.background == nil, mayTry(.configure),
            let admitted = postgres.applied?.memberAddresses,
            let wanted = managedConfiguration(asPrimary: false)
        else { return false }
        return !wanted.memberAddresses.allSatisfy(admitted.contains)
    }

    /// Whether this member has proposed a cluster document in which it continues as the primary in the
    /// current term. Anything that it learns in the meantime is evaluated only after that document is
    /// committed.
    private var hasProposedResume: Bool {
        guard let document = raft.hard.accepted?.document, let primary = document.primary else {
            return false
        }
        return primary.member == me && primary.epoch == raft.term && document.hasOpenPrimary
    }

    /// Handles the Raft leader's request to stop receiving WAL. The term is written to the state file, so
    /// that the member stays frozen after a restart.
    mutating func handleFreezeRequest(_ term: Term, from sender: Sender) {
        guard term == raft.term, raft.leader == sender.member || sender.member == me else { return }
        // The request is ignored while the cluster is being demoted to a standby cluster. A leader that runs
        // Matriarch 0.4 does not know about the demotion, and would promote a member.
        if isPrimaryRetired { return }
        failover.freezeAsked(by: sender.member, in: term)
        if store.data.frozenTerm < term {
            var record = store.data
            record.frozenTerm = term
            write(record)
        }
    }

    /// On the Raft leader, asks the members to stop receiving WAL and to report their WAL position. The
    /// request is repeated until the member's answer is final.
    mutating func askForFreezes() {
        guard isLeader, needsFreeze, let document, let promotion = leadership?.promotion else { return }
        if failover.owedFreeze?.term != raft.term { handleFreezeRequest(raft.term, from: identity) }
        // With asynchronous replication, a witness may be the only member that has heard how far the last
        // primary got.
        let asksWitnesses = document.durability.allowsLoss
        for member in document.members where (member.kind == .data || asksWitnesses) && member.id != me {
            // A member that reported an obstacle to its promotion is asked again even after a final answer.
            // The obstacle may disappear, or be forgotten when the member's agent restarts.
            let mayChange = member.kind == .data && promotion.answer(of: member.id)?.unpromotable != nil
            guard !promotion.isFinal(member.id) || mayChange else { continue }
            send(.freeze(term: raft.term), to: .member(member.id))
        }
        if asksWitnesses { return }
        // A witness has no WAL to freeze, and only its vote in the election is needed, so the leader fills in
        // the witness's answer itself.
        for member in document.members where member.kind == .witness && promotion.answer(of: member.id) == nil
        {
            let answer = witnessAnswer
            leadership?.promotion.heard(answer, from: member.id)
        }
    }

    private var witnessAnswer: FreezeAnswer {
        FreezeAnswer(
            term: raft.term, verdict: .noData, dataState: .none, unpromotable: "it is a witness",
            isLastPrimary: false,
            lastPrimary: nil)
    }

    /// Sends the answer to the leader's freeze request whenever the verdict has changed. The answer is never
    /// sent before the term of the freeze is on disk, because a restarted member could otherwise resume
    /// replication from the old primary.
    mutating func answerFreeze() {
        guard let owed = failover.owedFreeze, owed.term == raft.term, store.data.frozenTerm >= owed.term
        else {
            return
        }
        let verdict = freezeVerdict
        guard verdict != owed.lastSent else { return }
        failover.freezeAnswered(verdict)
        var answer = FreezeAnswer(
            term: owed.term, verdict: verdict, dataState: store.data.state, unpromotable: unpromotable,
            isLastPrimary: document?.primary?.member == me, lastPrimary: peers.lastPrimary)
        answer.begunRecordEnd = postgres.report?.begunRecordEnd
        // A primary's last write is often torn by its crash, and it has acknowledged nothing in that write.
        if let found = postgres.report?.unreplayable, !found.mayBeTorn || !answer.isLastPrimary {
            answer.unreplayableUpTo = found.end
        }
        if document?.isReset(postgres.report) == true { answer.isReset = true }
        complete(&answer)
        if case .pending = verdict, let end = frozenEndInFiles { answer.stillReplays(upTo: end) }
        if owed.leader == me {
            guard store.ledger.isDataDurable else { return failover.repeatFreezeAnswer() }
            leadership?.promotion.heard(answer, from: me)
        } else {
            sendWhenDurable(
                .send(PeerMessage(cluster: clusterID, body: .frozen(answer)), to: .member(owed.leader)))
        }
    }

    /// This member's current answer to a freeze request: where its WAL ends, or why it can't report a
    /// position.
    private var freezeVerdict: FreezeAnswer.Verdict {
        switch store.data.state {
        case .none, .cloning, .rewinding, .joining: return .noData
        case .valid: if store.data.isStray == true { return .noData }
        }
        if let dataReplacement { return .pending(dataReplacement) }
        if isDataSetAside { return .noData }
        guard let guardReport = fence.report else { return .pending("its matriarch-guard does not answer") }
        if guardReport.epoch != nil { return .pending("it is being fenced") }
        guard let report = postgres.report, postgres.state == .standby else {
            if let why = startFailure { return .refused(why) }
            return .pending(postgresCondition)
        }
        // A running `follow` operation restarts replication, and the last report from Postgres may not show
        // that yet. So the member does not count as frozen while that operation runs.
        if case .follow? = jobs.foreground?.order { return .pending("it has yet to stop replication") }
        guard report.gate == .closed else { return .pending("the walreceiver is being stopped") }
        guard let settled = report.finalWALPosition else { return .pending(unknownWALEndReason) }
        if store.data.isOnLostBranch(settled) { return .noData }
        // An interrupted promotion is checked like any other before it is continued.
        if document?.isOnUnconfirmedTimeline(settled, of: me) == true, let fork = report.forks?.last,
            view.lineage?.isFulfilled(by: fork) == false
        {
            return .noData
        }
        // This machine may be an old snapshot, whose original has acknowledged later commits.
        if hasMoved { return .refused("the cluster has not recorded its new address") }
        // WAL can appear diverged only because it ends in a partial record past the fork. The position is
        // then reported without that record, so that the rest of the WAL still counts.
        return .frozen(
            document?.historyRelation(of: settled) == .diverged ? postgres.walEnd ?? settled : settled)
    }

    /// An upper bound for the end of the local WAL, read from the files in pg_wal. It is nil unless
    /// replication has stopped and unfinished replay is the only reason why the exact end is not known yet.
    private var frozenEndInFiles: WALPosition? {
        guard let report = postgres.report, let end = report.endInFiles, report.gate == .closed,
            fence.isPostgresAlive,
            fence.armedEpoch == nil, dataReplacement == nil, !store.data.isOnLostBranch(end),
            document?.historyRelation(of: end) != .diverged,
            // Any operation other than the freeze may add WAL that the report does not show yet.
            jobs.foreground == nil || jobs.foreground?.order == .freeze
        else { return nil }
        return end
    }

    /// The reason why the local Postgres is down and will stay down for now; nil if it runs or may still
    /// start. In this state Postgres receives and acknowledges no WAL, and the end of its WAL is unknown.
    var startFailure: String? {
        guard !fence.isPostgresAlive, postgres.state == .stopped || postgres.state == .absent else {
            return nil
        }
        if let why = postgres.report?.unusable ?? startObstacle { return why }
        if postgres.state == .absent { return "its data directory is gone" }
        guard jobs.failureCount(of: .startStandby) >= PostgresJobs.startAttempts else { return nil }
        return "Postgres does not start: \(jobs.failure(of: .startStandby)?.reason ?? "")"
    }

    /// Records the time at which this leader and a majority of the voters have given final answers to the
    /// freeze request. This is called on every step of the node.
    mutating func countFrozen() {
        guard let document, let promotion = leadership?.promotion, promotion.majorityFrozenAt == nil,
            needsFreeze
        else { return }
        if promotion.isFinal(me), document.voters.isMajority(promotion.isFinal) {
            leadership?.promotion.majorityFroze(at: now)
        }
    }

    /// The minimum time between two restarts that raise settings to the primary's values. It prevents a tight
    /// restart loop if a restart does not raise them.
    private static let raiseInterval: Duration = .seconds(10)

    /// Whether this standby must restart because settings such as `max_connections` are lower than on the
    /// primary. With such settings it can neither replay WAL nor be promoted.
    fileprivate var mustRaiseSettings: Bool {
        guard postgres.state == .standby, fence.armedEpoch == nil,
            postgres.report?.isBelowRequirements == true,
            hasUsableData
        else { return false }
        return postgres.startedAt.map { now - $0 >= Node.raiseInterval } ?? true
    }

    /// Whether this member must keep replication stopped for a failover. A freeze lasts until the cluster has
    /// committed a successfully promoted or continuing primary for the term of the freeze or a later term.
    var isHeldFrozen: Bool {
        guard store.data.frozenTerm > 0 else { return false }
        return !hasOpenLineage || view.thawedTerm < store.data.frozenTerm
    }
}
