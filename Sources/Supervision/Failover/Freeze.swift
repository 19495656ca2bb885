import Consensus

// The freeze: before a promotion, standbys stop receiving WAL and report where theirs ends.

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
            (configuration.isKnownStandby, configuration.forksToCut) = (node.isKnownStandby, node.forksToCut)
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
                && (node.postgres.report?.settled == nil || node.awaitsReplay)
                && node.postgres.report?.isReplayHeldUp == true
                && node.armedEpoch == nil && node.mayTry(.freeze)
        },
        action: { _ in .order(.freeze) })

    static let readLogEnd = Rule(
        name: "read-log-end",
        why:
            "This standby can't be queried before it is consistent, so it is stopped to read its WAL "
            + "position from disk.",
        applies: { node in
            node.postgres.state == .starting && node.postgres.report?.awaitsLog == true
                && node.armedEpoch == nil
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
    mutating func stillReplays(upTo end: Position) {
        (endInFiles, unpromotable) = (end, unpromotable ?? "it is still replaying its WAL")
    }
}

extension Node {
    /// Whether this leader must make a new primary, for which the members must first be frozen.
    var needsFreeze: Bool {
        guard isLeader, let document, document.systemIdentifier != nil, !isBarredByPause, !isReleased else {
            return false
        }
        if isHeldForUpgrade || mustUndo || mustInstall || view.refusesWrites { return false }
        if raft.hard.accepted?.document.demotion != nil { return false }
        // Before its first commit, a leader may freeze only if it can't be the primary that resumes.
        let accepted = raft.hard.accepted?.document.primary?.member
        guard raft.hasOwnCommit || (accepted != me && document.primary?.member != me) else { return false }
        if document.primary?.member == me, document.primary?.epoch == raft.term { return false }
        if isGoingOn || suspendedUntil != nil { return false }
        return postgres.report != nil && !mayResume && !canReopen
    }

    /// A leader at a new address may have to fetch WAL from here, so pg_hba.conf must admit it now.
    fileprivate var mustAdmitMovedMember: Bool {
        guard postgres.state == .standby, jobs.background == nil, mayTry(.configure),
            let admitted = postgres.applied?.memberAddresses,
            let wanted = managedConfiguration(asPrimary: false)
        else { return false }
        return !wanted.memberAddresses.allSatisfy(admitted.contains)
    }

    /// This member has proposed to resume as primary. What it hears meanwhile is evaluated after the commit.
    private var isGoingOn: Bool {
        guard let document = raft.hard.accepted?.document, let primary = document.primary else {
            return false
        }
        return primary.member == me && primary.epoch == raft.term && document.hasOpenPrimary
    }

    mutating func takeFreeze(_ term: Term, from sender: Sender) {
        guard term == raft.term, raft.leader == sender.member || sender.member == me else { return }
        // A leader of release 0.4 does not know that the cluster is demoted.
        if view.isDemoting { return }
        failover.freezeAsked(by: sender.member, in: term)
        if store.data.frozenTerm < term {
            var record = store.data
            record.frozenTerm = term
            write(record)
        }
    }

    /// The leader repeats its freeze request until the member's answer is final.
    mutating func askForFreezes() {
        guard isLeader, needsFreeze, let document, let promotion = leadership?.promotion else { return }
        if failover.owedFreeze?.term != raft.term { takeFreeze(raft.term, from: identity) }
        for member in document.members where member.kind == .data && member.id != me {
            // An obstacle to a member's promotion may pass, or be forgotten when its agent restarts.
            guard !promotion.isFinal(member.id) || promotion.answer(of: member.id)?.unpromotable != nil else {
                continue
            }
            send(.freeze(term: raft.term), to: .member(member.id))
        }
        // A witness holds no data, so only its vote in the election is needed.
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

    /// Answers the leader whenever the verdict changes, but never before the frozen term is on disk.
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
        answer.system = systemToTell
        if case .pending = verdict, let end = frozenEndInFiles { answer.stillReplays(upTo: end) }
        if owed.leader == me {
            guard store.ledger.isDataDurable else { return failover.repeatFreezeAnswer() }
            leadership?.promotion.heard(answer, from: me)
        } else {
            sendWhenDurable(
                .send(Envelope(cluster: clusterID, body: .frozen(answer)), to: .member(owed.leader)))
        }
    }

    private var freezeVerdict: FreezeAnswer.Verdict {
        switch store.data.state {
        case .none, .cloning, .rewinding, .joining: return .noData
        case .valid: if store.data.isStray == true { return .noData }
        }
        if mustInstall || mustUndo { return .pending("a major upgrade is changing its data directory") }
        if holdsOtherSystem { return .noData }
        guard let guardReport = fence.report else { return .pending("its matriarch-guard does not answer") }
        if guardReport.epoch != nil { return .pending("it is being fenced") }
        guard let report = postgres.report, postgres.state == .standby else {
            if let why = startFailure { return .refused(why) }
            return .pending(postgresCondition)
        }
        // The report may be older than the order, so a running `follow` counts as an open gate.
        if case .follow? = jobs.foreground?.order { return .pending("it has yet to stop replication") }
        guard report.gate == .closed else { return .pending("the walreceiver is being stopped") }
        guard let settled = report.settled else { return .pending(unsettledReason) }
        if isOnLostBranch(settled) { return .noData }
        // A partial record past the fork must not disqualify the rest of the WAL.
        return .frozen(document?.standing(of: settled) == .diverged ? walEnd ?? settled : settled)
    }

    /// Where the WAL ends at the latest, if nothing but replay keeps the verdict pending.
    private var frozenEndInFiles: Position? {
        guard let report = postgres.report, let end = report.endInFiles, report.gate == .closed, isAlive,
            armedEpoch == nil, !mustInstall, !mustUndo, !isOnLostBranch(end),
            document?.standing(of: end) != .diverged,
            // Any other order may add WAL that the report does not show.
            jobs.foreground == nil || jobs.foreground?.order == .freeze
        else { return nil }
        return end
    }

    /// Why the local Postgres is down and stays down for now. It receives and acknowledges nothing, and the
    /// end of its WAL is unknown.
    var startFailure: String? {
        guard !isAlive, postgres.state == .stopped || postgres.state == .absent else { return nil }
        if let why = postgres.report?.unusable ?? startObstacle { return why }
        if postgres.state == .absent { return "its data directory is gone" }
        guard jobs.failureCount(of: .startStandby) >= Node.startAttempts else { return nil }
        return "Postgres does not start: \(jobs.failure(of: .startStandby)?.reason ?? "")"
    }

    /// Called on each step: notes when a majority, this member included, has given final answers.
    mutating func countFrozen() {
        guard let document, let promotion = leadership?.promotion, promotion.majorityFrozenAt == nil,
            needsFreeze
        else { return }
        if promotion.isFinal(me), document.voters.isMajority(promotion.isFinal) {
            leadership?.promotion.majorityFroze(at: now)
        }
    }

    /// The least time between two restarts to raise settings, in case a restart does not raise them.
    static let raiseInterval: Duration = .seconds(10)

    /// Whether this standby must restart because its settings are too low for replay and for a promotion.
    var mustRaiseSettings: Bool {
        guard postgres.state == .standby, armedEpoch == nil, postgres.report?.isBelowRequirements == true,
            hasUsableData
        else { return false }
        return postgres.startedAt.map { now - $0 >= Node.raiseInterval } ?? true
    }

    /// Whether this member is frozen for a term whose primary is not open yet.
    var isHeldFrozen: Bool {
        guard store.data.frozenTerm > 0 else { return false }
        return !hasOpenLineage || view.thawedTerm < store.data.frozenTerm
    }
}
