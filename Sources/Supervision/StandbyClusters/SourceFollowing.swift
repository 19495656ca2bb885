import Consensus

// The leader of a standby cluster follows the source as a standby follows its primary, and the other members
// follow the leader (protocol: Standby clusters).

extension Rule {
    static let surveySource = Rule(
        name: "survey-source",
        why: "The leader of a standby cluster polls the source cluster for its WAL position.",
        applies: { node in
            (node.followsSourceAsLeader || node.leavesFromUnknownTimeline) && node.jobs.checkpoint == nil
                && node.mayTry(.surveySource)
                && node.nextSourceRecord == nil
                && node.leadership?.source.isDue(isStreaming: node.isStreaming, at: node.now) == true
        },
        action: { node in
            guard let document = node.document else { return .wait(nil) }
            let hosts = document.source?.login.hosts.compactMap(document.upstream(at:)) ?? []
            var survey = SourceSurvey(hosts: hosts, systemIdentifier: document.systemIdentifier)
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
        applies: { $0.followsSourceAsLeader && $0.hasFailedAsHead && $0.nextHead != nil },
        action: { .release(to: $0.nextHead, "Postgres on \($0.me) has failed") })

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
            node.headsStandbyCluster && node.postgres.state == .standby && Rule.configureStandby.applies(node)
        },
        action: { Rule.configureStandby.action($0) })
}

extension Node {
    /// A look is trusted for this long.
    private static let sourceTimeout = Duration.seconds(15)

    var followsSourceAsLeader: Bool { view.followsSource && isLeader }

    /// This leader stands in the document where a primary would.
    var headsStandbyCluster: Bool { followsSourceAsLeader && raft.hasOwnCommit && view.primary?.member == me }

    /// The other members may stream from this one, and clone it.
    var servesStandbyCluster: Bool {
        headsStandbyCluster && store.data.state == .valid && postgres.state == .standby
            && postgres.applied != nil
            && postgres.report?.position?.timeline == view.primary?.timeline && !hasDiverged
            && !holdsLostBranch
    }

    fileprivate var hasFailedAsHead: Bool { postgresFailure != nil || hang != nil || unwrittenReason != nil }

    /// A voter that has valid data and may lead.
    var nextHead: MemberID? {
        document?.voters.all.first { id in
            guard id != me, isReachable(id), let theirs = report(of: id)?.report else { return false }
            return theirs.dataState == .valid && theirs.unfit == nil && theirs.state != .failed
                && [nil, document?.systemIdentifier].contains(theirs.systemIdentifier)
                && !failover.wasTransferred(to: id, within: raft.timings.lease * 10, at: now)
        }
    }

    var sourceUpstream: Upstream? {
        guard headsStandbyCluster, let host = leadership?.source.followed?.host else { return nil }
        return document?.upstream(at: host)
    }

    /// The source's word, in place of a primary's beacon.
    var sourceBeacon: Beacon? {
        guard headsStandbyCluster, let look = leadership?.source.last, now - look.ended < Node.sourceTimeout,
            let server = look.view.server, server.systemIdentifier == document?.systemIdentifier,
            server.position.timeline == view.primary?.timeline
        else { return nil }
        var beacon = Beacon(term: raft.term, sequence: 0)
        (beacon.primary, beacon.position, beacon.isConfigured) = (view.primary, server.position, true)
        return beacon
    }

    /// This standby has followed the source to a timeline that the leader has yet to record.
    var isPastSourceHistory: Bool {
        view.followsSource && walEnd?.timeline ?? 0 > view.primary?.timeline ?? 0 && !holdsLostBranch
    }

    /// Postgres has followed a failover of the source between `cluster promote` and the freeze. The leader
    /// can be promoted only after it has recorded that timeline.
    fileprivate var leavesFromUnknownTimeline: Bool {
        guard isLeader, view.primary?.epoch == 0, document?.source?.end != nil, store.data.state == .valid,
            let end = walEnd
        else { return false }
        return end.timeline > view.primary?.timeline ?? 0
    }

    /// The source's primary, to which the members of a demoted cluster are rewound.
    var sourcePrimary: SourceLogin.Host? {
        guard isLeader else { return freshBeacon?.sourcePrimary }
        guard sourceBeacon != nil, let server = leadership?.source.last?.view.server else { return nil }
        return server.isPrimary ? server.host : nil
    }

    fileprivate var nextSourceRecord: (document: ClusterDocument, text: String)? {
        guard var document, let known = document.source?.login else { return nil }
        guard view.followsSource else { return recordingOwnTimeline(in: document) }
        // The setting of a demoted cluster may name the source that it was created from.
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
        document.takeHistory(of: server, by: me)
        return (document, "the source cluster is now on timeline \(server.position.timeline)")
    }

    private func recordingOwnTimeline(in document: ClusterDocument) -> (
        document: ClusterDocument, text: String
    )? {
        guard var look = leadership?.source.last?.view, look.own?.timeline == walEnd?.timeline else {
            return nil
        }
        look.server = nil
        guard let own = newestHistory(in: look) else { return nil }
        var next = document
        next.takeHistory(of: own, by: me)
        next.maximumTimeline = max(next.maximumTimeline, own.position.timeline + settings.timelineGap)
        return (next, "the WAL received from the source cluster ends on timeline \(own.position.timeline)")
    }

    /// A standby gets the source's limits at each start. After the promotion only a setting keeps them.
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

    /// Postgres follows its upstream's promotion by itself, and the source may be lost before the next look.
    private func newestHistory(in look: SourceView) -> SourceView.Server? {
        guard let own = look.own, own.timeline > look.server?.position.timeline ?? 0,
            store.data.state == .valid, rejoin.isSinceHistoryChange(leadership?.source.last?.began ?? now),
            !holdsOtherSystem, leadership?.source.last?.isOfLostBranch == false,
            let system = document?.systemIdentifier, let host = document?.source?.login.hosts.first
        else { return look.server }
        var server = SourceView.Server(host: host, systemIdentifier: system, position: own, isPrimary: false)
        server.forks = look.ownForks
        return server
    }

    /// Why the cluster's data can't go on from this server.
    private func objection(to server: SourceView.Server) -> String? {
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
            return "its WAL ends at \(server.position.lsn), before the end of this cluster's WAL, so "
                + "the source cluster was restored to an older state"
        }
        // What the source has given up may be wanted, so an operator decides on more than a failover loses.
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

    /// Whether the source has given up WAL that this cluster has, or has other WAL in its place.
    var hasLeftSourceHistory: Bool { leadership?.source.last?.view.server.flatMap(objection(to:)) != nil }

    /// Why the cluster does not follow the source, or should not be promoted.
    private var sourceFailure: String? {
        guard let look = leadership?.source.last?.view else { return nil }
        guard let server = look.server else { return look.silence }
        let advice = "; if the WAL is gone for good, `matriarch reinit \(me)` clones the source cluster again"
        let failure = look.failure.map { $0 + ($0.contains("has already been removed") ? advice : "") }
        return objection(to: server) ?? failure ?? look.mismatch
    }

    /// Nil unless this is a standby cluster, or a demoted one.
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
            isStreaming && headsStandbyCluster, leadership?.source.last?.lagBytes
        )
        status.failure = (view.isDemoting ? demotionFailure : sourceFailure)?.bounded
        if otherSystemAtSource != nil { status.hasOtherSystem = true }
        return status
    }

    /// Why nothing comes from the source, for a rule that waits.
    var sourceWait: String? {
        sourceStatus?.failure.map { "the source cluster can't be followed: \($0)" }
    }

    mutating func concludeSurvey(_ plan: SourceSurvey, _ outcome: PostgresOutcome, begun: Instant) {
        guard isLeader,
            var found = outcome.source ?? outcome.result.failure.map({ _ in SourceView() })
        else { return }
        if let failure = outcome.result.failure { found.doubts.append(failure) }
        let system = document?.systemIdentifier
        let lag = found.server.flatMap { server in
            server.systemIdentifier == system ? outcome.report.replayed?.behind(server.position.lsn) : nil
        }
        var look = SourceWatch.Look(view: found, began: begun, ended: now, lagBytes: lag)
        look.isOfLostBranch = found.own.map(isOnLostBranch) ?? false
        look.isOwnPrimary = found.isOwnPrimary(askedBy: plan)
        leadership?.source.looked(look, for: system)
        guard view.followsSource else { return }
        if outcome.result == .done { leadership?.source.proof.take(found, of: system, at: now) }
        if let sourceBeacon { rejoin.heard(sourceBeacon, whileJoining: isJoiningAtRest) }
    }
}
