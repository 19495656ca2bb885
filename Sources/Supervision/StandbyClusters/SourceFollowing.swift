import Consensus

// This file has the rules by which a standby cluster replicates from its source, a primary outside the
// cluster. The Raft leader streams from the source like any standby, and the other members stream from the
// leader (protocol: Standby clusters).

extension Rule {
    static let surveySource = Rule(
        name: "survey-source",
        why: "The leader of a standby cluster polls the source cluster for its WAL position.",
        applies: { node in
            (node.followsSourceAsLeader || node.leavesFromUnknownTimeline) && node.jobs.checkpoint == nil
                && node.mayTry(.surveySource)
                && node.nextSourceRecord == nil
                && node.leadership?.source.isDue(
                    isStreaming: node.postgres.isStreaming,
                    knowsSystem: node.document?.systemIdentifier != nil, at: node.now) == true
        },
        action: { node in
            guard let document = node.document else { return .wait(nil) }
            let hosts = document.source?.login.hosts.compactMap(document.upstream(at:)) ?? []
            var survey = SourceProbeRequest(hosts: hosts, systemIdentifier: document.systemIdentifier)
            survey.hostsWithoutSlot = node.leadership?.source.last?.view.hostsWithoutSlot ?? []
            return .order(.surveySource(survey))
        })

    static let recordSource = Rule(
        name: "record-source",
        why:
            "This standby cluster updates its record of the cluster that it follows, such as the "
            + "timeline. This is routine.",
        applies: { node in
            (node.followsSourceAsLeader || node.leavesFromUnknownTimeline) && node.raft.canPropose
                && node.nextSourceRecord != nil
        },
        action: { node in node.nextSourceRecord.map { .propose($0.document, $0.text) } ?? .wait(nil) })

    static let passSourceOn = Rule(
        name: "pass-source-on",
        why: "Postgres has failed on this member, so another member takes over as the leader of "
            + "this standby cluster.",
        applies: { $0.followsSourceAsLeader && $0.hasFailedAsHead && $0.nextStandbyClusterLeader != nil },
        action: { .release(to: $0.nextStandbyClusterLeader, "Postgres on \($0.me) has failed") })

    static let dropReinit = Rule(
        name: "drop-reinit",
        why: "The `matriarch reinit` request is cancelled: the source now has another system "
            + "identifier than this cluster.",
        applies: { $0.followsSourceAsLeader && $0.isCloneAsked && $0.otherSystemAtSource != nil },
        action: { node in
            var record = node.store.data
            record.copiesBegun = node.myRecord?.copiesAsked
            return .write(record)
        })

    static let configureHead = Rule(
        name: "configure-head",
        why: "The leader of a standby cluster is set up to send WAL to the other members, even if the "
            + "source cluster is unreachable.",
        applies: { node in
            node.isStandbyClusterLeader && node.postgres.state == .standby
                && Rule.configureStandby.applies(node)
        },
        action: { Rule.configureStandby.action($0) })
}

extension Node {
    /// The time for which the result of a probe of the source is treated as current.
    private static let sourceTimeout = Duration.seconds(15)

    var followsSourceAsLeader: Bool { view.followsSource && isLeader }

    /// Whether this member is the Raft leader of a standby cluster, and the committed cluster state records
    /// it in place of a primary.
    var isStandbyClusterLeader: Bool {
        followsSourceAsLeader && raft.hasOwnCommit && view.primary?.member == me
    }

    /// Whether this member leads a standby cluster and is ready for the other members to stream from it and
    /// to clone it.
    var servesStandbyCluster: Bool {
        isStandbyClusterLeader && store.data.state == .valid && postgres.state == .standby
            && postgres.applied != nil
            && postgres.report?.position?.timeline == view.primary?.timeline && !hasDiverged
            && !holdsLostBranch
    }

    fileprivate var hasFailedAsHead: Bool {
        postgresFailure != nil || hang != nil || store.stateWriteFailureReason != nil
    }

    /// A reachable voter with valid data that could take over as the leader of the standby cluster; nil if
    /// there is none.
    var nextStandbyClusterLeader: MemberID? {
        document?.voters.all.first { id in
            guard id != me, isReachable(id), let theirs = peers.report(of: id)?.report else { return false }
            return theirs.dataState == .valid && theirs.unfit == nil && theirs.state != .failed
                && [nil, document?.systemIdentifier].contains(theirs.systemIdentifier)
                && !failover.wasTransferred(to: id, within: raft.timings.lease * 10, at: now)
        }
    }

    var sourceUpstream: Upstream? {
        guard isStandbyClusterLeader, let host = leadership?.source.followed?.host else { return nil }
        return document?.upstream(at: host)
    }

    /// A substitute for the status that a primary sends in its heartbeats (a `PrimaryAnnouncement`), built
    /// from the last probe of the source. It lets the leader of a standby cluster use the rules of an
    /// ordinary standby. Nil unless a recent probe found the source on the recorded timeline.
    var sourceBeacon: PrimaryAnnouncement? {
        guard isStandbyClusterLeader, let look = leadership?.source.last,
            now - look.ended < Node.sourceTimeout,
            let server = look.view.server, server.systemIdentifier == document?.systemIdentifier,
            server.position.timeline == view.primary?.timeline
        else { return nil }
        var beacon = PrimaryAnnouncement(term: raft.term, sequence: 0)
        (beacon.primary, beacon.position, beacon.isConfigured) = (view.primary, server.position, true)
        return beacon
    }

    /// Whether this standby has followed the source to a timeline that the leader has not yet recorded in the
    /// cluster state.
    var isPastSourceHistory: Bool {
        view.followsSource && postgres.walEnd?.timeline ?? 0 > view.primary?.timeline ?? 0 && !holdsLostBranch
    }

    /// Whether the leader's Postgres followed the source to a new timeline after `matriarch cluster promote`,
    /// before its WAL receiver was stopped. The leader can be promoted only after it has recorded that
    /// timeline in the cluster state.
    fileprivate var leavesFromUnknownTimeline: Bool {
        guard isLeader, view.primary?.epoch == 0, document?.source?.end != nil, store.data.state == .valid,
            let end = postgres.walEnd
        else { return false }
        return end.timeline > view.primary?.timeline ?? 0
    }

    /// The host of the source's primary, against which the members of a demoted cluster run `pg_rewind`. Nil
    /// if no such primary was seen recently.
    var sourcePrimary: SourceConnectionSettings.Host? {
        guard isLeader else { return freshBeacon?.sourcePrimary }
        guard sourceBeacon != nil, let server = leadership?.source.last?.view.server else { return nil }
        return server.isPrimary ? server.host : nil
    }

    /// The next update of what the cluster state records about the source, with a message that describes the
    /// update; nil if none is due.
    fileprivate var nextSourceRecord: (document: ClusterDocument, text: String)? {
        guard var document, let known = document.source?.login else { return nil }
        guard view.followsSource else { return recordingOwnTimeline(in: document) }
        // A demoted cluster ignores `standby_source`, because the setting may still name the source from
        // which the cluster was created, and not the site that it follows now.
        if var login = settings.source, document.sourceSince == nil {
            if login.password.isEmpty { login.password = known.password }
            if login != known {
                document.source?.login = login
                return (document, "the cluster now uses the standby_source setting of \(me)")
            }
        }
        if let primary = document.primary, primary.member != me || document.pendingOverride != nil {
            document = document.fulfillingOverride()
            document.primary?.member = me
            return (document, "\(me) is now the member that replicates from the source cluster")
        }
        if let raised = raisingLimits(in: document) { return raised }
        guard let look = leadership?.source.last?.view, let server = newestHistory(in: look),
            server.position.timeline > document.primary?.timeline ?? 0, objection(to: server) == nil,
            document.systemIdentifier != nil || look.failure ?? look.mismatch == nil
        else { return nil }
        document.systemIdentifier = server.systemIdentifier
        document.adoptHistory(of: server, by: me)
        return (document, "the source cluster is now on timeline \(server.position.timeline)")
    }

    private func recordingOwnTimeline(in document: ClusterDocument) -> (
        document: ClusterDocument, text: String
    )? {
        guard var look = leadership?.source.last?.view, look.own?.timeline == postgres.walEnd?.timeline else {
            return nil
        }
        look.server = nil
        guard let own = newestHistory(in: look) else { return nil }
        var next = document
        next.adoptHistory(of: own, by: me)
        next.maximumTimeline = max(next.maximumTimeline, own.position.timeline + settings.timelineGap)
        return (next, "the WAL received from the source cluster ends on timeline \(own.position.timeline)")
    }

    /// Returns a cluster state in which limits such as `max_connections` are raised to the source's values,
    /// with a message that lists them; nil if none is too low. A standby is given the source's limits at each
    /// start, but after the promotion only a cluster setting preserves them.
    private func raisingLimits(in document: ClusterDocument) -> (document: ClusterDocument, text: String)? {
        var change = SettingsChange()
        change.set = (leadership?.source.last?.view.raisedLimits ?? []).filter { limit in
            let shared = document.postgresSettings.first { $0.name == limit.name }
            return shared.flatMap { Int($0.value) } ?? 0 < Int(limit.value) ?? 0
        }
        guard !change.set.isEmpty else { return nil }
        let limits = change.set.map { "\($0.name) = \($0.value)" }.joined(separator: ", ")
        return (document.changing(change, by: settings), "settings copied from the source cluster: \(limits)")
    }

    /// Returns the server with the newest timeline history: normally the source's server from the probe
    /// result `look`, or else a stand-in built from the local WAL. The local WAL can be newer, because
    /// Postgres follows a failover of the source by itself, and the source may become unreachable before the
    /// next probe.
    private func newestHistory(in look: SourceClusterStatus) -> SourceClusterStatus.SourceServer? {
        guard let own = look.own, own.timeline > look.server?.position.timeline ?? 0,
            store.data.state == .valid, rejoin.isSinceHistoryChange(leadership?.source.last?.began ?? now),
            !holdsOtherSystem, leadership?.source.last?.isOfLostBranch == false,
            let system = document?.systemIdentifier, let host = document?.source?.login.hosts.first
        else { return look.server }
        var server = SourceClusterStatus.SourceServer(
            host: host, systemIdentifier: system, position: own, isPrimary: false)
        server.forks = look.ownForks
        return server
    }

    /// Returns the reason why the cluster can't continue to replicate from `server` with its present data, or
    /// nil if it can.
    private func objection(to server: SourceClusterStatus.SourceServer) -> String? {
        guard let document, document.systemIdentifier != nil, let timeline = document.primary?.timeline
        else { return nil }
        if let other = otherSystem(at: server) ?? (isCloneAsked ? nil : sourceMismatch) { return other }
        if server.position.timeline < timeline {
            return "it went back from timeline \(timeline) to the older timeline "
                + "\(server.position.timeline). Possible causes are a restore from a backup, or a "
                + "former primary that answers at that address"
        }
        guard server.position.timeline > timeline else {
            guard server.isPrimary, let own = leadership?.source.last?.view.own, own.timeline == timeline,
                own.lsn > server.position.lsn
            else { return nil }
            return "its WAL ends at \(server.position.lsn), before the end of this cluster's WAL. A "
                + "possible cause is that the source cluster was restored to an older state"
        }
        // The source's new timeline may lack WAL that this cluster has, and the commits in that WAL may be
        // needed. If more than `maximum_lag_on_failover` would be lost, the operator must decide.
        let reached = ([ownReport()] + peers.reports.map(\.report)).compactMap(\.position)
            .filter { $0.timeline == timeline }.map(\.lsn).max()
        let fork = server.forks.first { $0.parent == timeline || $0.child > timeline }?.lsn ?? .zero
        guard let reached, fork.behind(reached) > document.maximumLagOnFailover, !isCloneAsked else {
            return nil
        }
        return
            "this cluster has \(fork.behind(reached).byteSize) of WAL that the source's new timeline "
            + "\(server.position.timeline) does not have. To clone the source again and lose any "
            + "commits in that WAL, run `matriarch reinit \(me)`"
    }

    /// Whether the source lacks WAL that this cluster has, or has different WAL in its place.
    var hasLeftSourceHistory: Bool { leadership?.source.last?.view.server.flatMap(objection(to:)) != nil }

    /// The reason why the cluster does not follow the source, or should not be promoted. Nil before the first
    /// probe of the source, and when there is no problem.
    private var sourceFailure: String? {
        guard let look = leadership?.source.last?.view else { return nil }
        guard let server = look.server else { return look.silence }
        let advice = "; if the WAL is gone for good, `matriarch reinit \(me)` clones the source cluster again"
        let failure = look.failure.map { $0 + ($0.contains("has already been removed") ? advice : "") }
        return objection(to: server) ?? failure ?? look.mismatch
    }

    /// The state of replication from the source, for the cluster status. Nil unless this cluster is a standby
    /// cluster or was demoted.
    var sourceStatus: SourceStatus? {
        guard view.refusesWrites, let document, let login = document.demotion ?? document.source?.login else {
            return nil
        }
        if !isLeader, let told = freshBeacon?.source { return told }
        let hosts = leadership?.source.followed.map { [$0.host] } ?? login.hosts
        var status = SourceStatus(
            address: hosts.map(\.description).joined(separator: ","), slot: document.sourceSlot)
        guard isLeader else { return status }
        (status.streaming, status.lagBytes) = (
            postgres.isStreaming && isStandbyClusterLeader, leadership?.source.last?.lagBytes
        )
        status.failure = (view.isDemoting ? demotionFailure : sourceFailure)?.bounded
        if otherSystemAtSource != nil { status.hasOtherSystem = true }
        return status
    }

    /// Records the outcome of the probe of the source that was started at `begun` with the parameters `plan`.
    mutating func concludeSurvey(_ plan: SourceProbeRequest, _ outcome: PostgresOutcome, begun: Instant) {
        if plan.purpose == .partner { return handlePartnerProbeResult(plan, outcome) }
        guard isLeader,
            var found = outcome.source ?? outcome.result.failure.map({ _ in SourceClusterStatus() })
        else { return }
        if let failure = outcome.result.failure { found.doubts.append(failure) }
        let system = document?.systemIdentifier
        let lag = found.server.flatMap { server in
            server.systemIdentifier == system ? outcome.report.replayed?.behind(server.position.lsn) : nil
        }
        var look = SourceMonitor.SourceProbeResult(view: found, began: begun, ended: now, lagBytes: lag)
        look.isOfLostBranch = found.own.map(store.data.isOnLostBranch) ?? false
        look.isOwnPrimary = found.isOwnPrimary(askedBy: plan)
        look.knewSystem = plan.systemIdentifier != nil
        leadership?.source.looked(look, for: system)
        guard view.followsSource else { return }
        if outcome.result == .done { leadership?.source.proof.handleProbeResult(found, of: system, at: now) }
        if let sourceBeacon { rejoin.heard(sourceBeacon, whileJoining: isJoiningAtRest) }
    }

    /// The message that explains why this leader of a standby cluster does not stream: the source cluster has
    /// the expected timeline number but different WAL. Nil if no such mismatch was found.
    var sourceMismatch: String? {
        guard store.data.state == .valid, !postgres.isStreaming, let found = rejoin.comparison?.result,
            found.isDifferent,
            found.theirs.timeline == leadership?.source.last?.view.server?.position.timeline
        else { return nil }
        return
            "its WAL differs from this cluster's WAL (ending at \(found.own)), although the "
            + "timeline number is the same. Possible cause: the source was restored or replaced. Only "
            + "if you no longer need this cluster's data, run `matriarch reinit \(me)`. That discards "
            + "the data on all members, not only on "
            + "\(me), and clones the source cluster again"
    }
}
