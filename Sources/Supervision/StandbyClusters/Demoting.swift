import Consensus

// This file has the rules for demoting a whole cluster. A demoted cluster stops its primary, waits until the
// other site (its future source) is promoted, and then follows that site as a standby cluster (protocol:
// Standby clusters).

extension Rule {
    static let demotionCheckpoint = Rule(
        name: "demotion-checkpoint", why: "A checkpoint before a demotion keeps the shutdown short.",
        applies: { $0.dueDemotionStep == .checkpoint },
        action: { .order(.checkpoint(successor: $0.foreignStandby?.name)) })

    static let demotionEndIdle = Rule(
        name: "demotion-end-idle",
        why: "Idle sessions are terminated before a demotion, because the shutdown would wait for "
            + "each of them to exit.",
        applies: { $0.dueDemotionStep == .endIdle }, action: { _ in .order(.clients(.endIdle)) })

    static let stopForDemotion = Rule(
        name: "stop-for-demotion",
        why: "The primary is shut down cleanly for the demotion, so that all its remaining WAL "
            + "reaches the other site.",
        applies: { $0.view.isDemoting && $0.fence.isPostgresAlive && $0.fence.armedEpoch != nil },
        action: { node in
            .order(
                .stop(
                    bound: node.settings.stopTimeout, draining: node.settings.drainTimeout,
                    leavingBehind: node.standbysLeftBehind, isPatient: true))
        })

    static let askSource = Rule(
        name: "ask-source",
        why: "For `matriarch cluster demote`, the leader checks the site that is to take over the "
            + "writes.",
        applies: { $0.askedSource != nil && $0.jobs.checkpoint == nil && $0.mayTry(.surveySource) },
        action: { node in
            guard let login = node.askedSource, let document = node.document else { return .wait(nil) }
            var survey = SourceProbeRequest(
                hosts: login.hosts.map { document.upstream(at: $0, as: login) },
                systemIdentifier: document.systemIdentifier)
            (survey.purpose, survey.own) = (.demotion, node.postgres.walEnd ?? node.postgres.report?.position)
            survey.isOwnWriting = node.postgres.state == .primary
            return .order(.surveySource(survey))
        })

    static let beginFollowing = Rule(
        name: "begin-following",
        why: "The other site was promoted, so this demoted cluster starts to follow it.",
        applies: { node in
            node.promotedSource != nil && node.raft.canPropose && node.fence.armedEpoch == nil
                && (!node.fence.isPostgresAlive || !node.isPrimaryOnRecord || node.postgres.state == .standby)
        },
        action: { node in
            guard let server = node.promotedSource, var document = node.document else { return .wait(nil) }
            guard !node.hasUsedTerm else {
                return .release(
                    to: node.restartCandidate,
                    "a new leader election is needed before the cluster can become a standby cluster. "
                        + "The election starts automatically")
            }
            document = document.following(server, by: node.me, in: node.raft.term)
            document.keepsOperatorPassword = !node.settings.namesOperatorPassword
            return .propose(
                document, "the other site (\(server.host)) was promoted, and this cluster now follows it")
        })

    static let awaitSource = Rule(
        name: "await-source",
        why:
            "This cluster was demoted. Its primary stays stopped, so that the other site can "
            + "verify the shutdown and take over.",
        remedy: "run `matriarch cluster promote` at the other site",
        applies: { $0.view.isDemoting && ($0.isLeader || $0.isPrimaryOnRecord) },
        action: { node in
            if killUnarmed.applies(node) { return killUnarmed.action(node) }
            if !node.isPrimaryOnRecord, startFrozen.applies(node) { return startFrozen.action(node) }
            return .wait("this cluster was demoted, and is waiting for the other site to be promoted")
        })
}

/// The progress that the Raft leader has made with a demotion of the cluster during its current term.
struct DemotionProgress: Sendable {
    /// A preparatory step that shortens the shutdown of the primary. The raw value is the progress message
    /// that `matriarch cluster demote` prints.
    enum PreparationStep: String {
        case checkpoint = "running a checkpoint; clients can still write"
        case endIdle = "terminating idle sessions; clients can still write"
    }

    /// The maximum age of the preparatory checkpoint. If the checkpoint is older, it is run again before the
    /// primary stops.
    private static let freshness = Duration.seconds(5)

    private(set) var due: PreparationStep?
    private var last: (step: PreparationStep, endedAt: Instant)?
    /// Whether the checkpoint found so many idle sessions that they should be terminated before the shutdown.
    private var isCrowded = false
    /// The time when this leader first saw the demotion in the committed cluster state; nil while the cluster
    /// is not demoted.
    private(set) var since: Instant?
    /// Whether this leader's last answer to `matriarch cluster demote`, a plan or a refusal, warned the
    /// operator that writes would be lost.
    var hasWarnedOfLoss = false

    /// Returns the next preparatory step, or nil when the preparation is complete and the primary may stop.
    func nextStep(at now: Instant) -> PreparationStep? {
        guard let last, last.step == .checkpoint, now < last.endedAt + Self.freshness else {
            return .checkpoint
        }
        return isCrowded ? .endIdle : nil
    }

    mutating func want(_ step: PreparationStep) { due = step }

    /// Records that `step` has ended. Success is not required, because a failed step only makes the shutdown
    /// longer.
    ///
    /// Idle sessions are terminated only once, because a connection pool may keep replacing them. If the
    /// command is repeated after the checkpoint has become too old, the preparation starts again with a
    /// checkpoint.
    mutating func ended(_ step: PreparationStep, idleSessions: Int = 0, at now: Instant) {
        guard due == step else { return }
        isCrowded = idleSessions >= ClientSessionHandover.idleSessionThreshold && last?.step != .endIdle
        (due, last) = (nil, (step, now))
    }

    mutating func committed(_ document: ClusterDocument, at now: Instant) {
        since = document.demotion == nil ? nil : since ?? now
    }
}

extension ClusterDocument {
    /// Returns the cluster state in which this demoted cluster has become a standby cluster that follows
    /// `server`.
    func following(_ server: SourceClusterStatus.SourceServer, by leader: MemberID, in term: Term)
        -> ClusterDocument
    {
        var next = fulfillingOverride()
        (next.source, next.demotion) = (demotion.map { StandbySource(login: $0) }, nil)
        next.sourceSince = term
        (next.followers, next.successorSite, next.isCopy) = ([], nil, false)
        next.adoptHistory(of: server, by: leader)
        (next.durability.current, next.durability.next) = (SyncQuorum.SyncSet([]), nil)
        (next.switchover, next.fullDisk, next.relays, next.cascades) = (nil, nil, [], [])
        return next
    }

    /// Returns the timelines of the earlier cluster state `former` that are not part of this timeline
    /// history. Either this history lacks the timeline, or it uses the same number for a different timeline.
    func branches(lostFrom former: ClusterDocument) -> [TimelineRecord] {
        let oldest = activeLineages.last?.timeline ?? 0
        return former.lineages.filter { old in
            let new = lineage(old.timeline)
            return old.timeline > oldest && old.parent != nil
                && (new?.parent != old.parent || new?.switchLSN != old.switchLSN)
        }
    }
}

extension Node {
    /// Whether this cluster was demoted and has since begun to follow the other site as a standby cluster.
    var followsAfterDemotion: Bool { view.followsSource && document?.sourceSince != nil }

    /// Whether `matriarch cluster demote` has asked this leader for a step that shortens the primary's
    /// shutdown, and the step has not ended yet.
    public var isPreparingDemotion: Bool { leadership?.demotion.due != nil }

    fileprivate var dueDemotionStep: DemotionProgress.PreparationStep? {
        leadership?.demotion.due.flatMap { jobs.checkpoint == nil && isOpen ? $0 : nil }
    }

    /// The connection settings of the other site if a probe of that site is due, and otherwise nil. A demoted
    /// cluster uses the stored settings. Before the demotion, the settings are those that `matriarch cluster
    /// demote` wants tested.
    fileprivate var askedSource: SourceConnectionSettings? {
        guard let watch = leadership?.source, !view.followsSource else { return nil }
        guard view.isDemoting else { return watch.isAsked ? watch.candidate : nil }
        return watch.isDue(isStreaming: false, at: now) ? document?.demotion : nil
    }

    /// The other site's primary, once that site is promoted and this demoted cluster may follow it. Otherwise
    /// nil.
    var promotedSource: SourceClusterStatus.SourceServer? {
        guard view.isDemoting, let look = leadership?.source.last?.view, let server = look.server,
            server.isPrimary, look.failure ?? objection(toDemotingFor: server) == nil
        else { return nil }
        return server
    }

    /// Whether the current Raft term has already been used to run a primary or to stop standbys for a
    /// failover (a freeze).
    ///
    /// If so, the cluster must begin to follow in a new term. Freezes and permissions to run a primary are
    /// identified by their term, so a later promotion in this term could not distinguish its own from the
    /// earlier ones.
    fileprivate var hasUsedTerm: Bool {
        max(view.primary?.epoch ?? 0, store.data.frozenTerm, fence.report?.highestDisarmed ?? 0) >= raft.term
    }

    /// Returns the reason why this cluster can't follow `server`, neither now nor after that server's
    /// promotion. Returns nil if there is no such reason.
    func objection(toDemotingFor server: SourceClusterStatus.SourceServer) -> String? {
        guard let system = document?.systemIdentifier else { return nil }
        guard server.systemIdentifier == system else {
            return "it is another database system: its system identifier is \(server.systemIdentifier), "
                + "and this cluster's is \(system)"
        }
        guard leadership?.source.last?.isOwnPrimary == true else { return nil }
        return
            "that host is this cluster's own primary: it has this cluster's newest WAL, on the "
            + "same timeline"
    }

    /// The reason why this demoted cluster does not follow the other site yet. Nil before the first probe of
    /// that site, and when nothing is in the way.
    var demotionFailure: String? {
        guard let look = leadership?.source.last?.view else { return nil }
        guard let server = look.server else { return look.silence }
        let wait =
            server.isPrimary
            ? nil
            : "it is not promoted yet, and is still a standby. To let it take over the writes, run "
                + "`matriarch cluster promote` at that site"
        return objection(toDemotingFor: server) ?? look.failure ?? wait
    }

    /// Handles a newly committed cluster state, where `former` is the previous state. When a demoted cluster
    /// begins to follow the other site, this member resets its state for archiving, slots and switchovers. It
    /// also records which of the cluster's own timelines are missing from the new history.
    mutating func followDemotion(after former: ClusterDocument?) {
        guard let former, let document else { return }
        if document.refusesWrites { partner = PartnerSiteMonitor() }
        if document.sourceReplacements != former.sourceReplacements { markDataUnproven() }
        guard document.sourceSince != former.sourceSince else { return }
        markDataUnproven()
        // The last probe has already compared the leader's WAL with the source's. Reusing that result lets
        // the leader's data count as valid again, even if the source becomes unreachable now.
        if let found = leadership?.source.last?.view.comparison { rejoin.compared(found, by: nil, at: now) }
        leadership?.source.followingBegan()
        (archiving, slots) = (ArchiveState(), ReplicationSlotState(now: now))
        switchover.forgetFinal()
        let lost = document.branches(lostFrom: former)
        guard !lost.isEmpty else { return }
        var record = store.data
        record.lostBranches = (record.lostBranches ?? []) + lost
        write(record)
    }
}
