import Consensus

// This file handles `matriarch cluster promote` on a standby cluster. One change of the shared cluster state
// stops the replication from the source cluster, and an ordinary failover then promotes a member (protocol:
// Standby clusters).

extension Node {
    /// The minimum number of timeline IDs that a forced promotion skips. An unreachable member may have
    /// followed the source to timelines that the leader has never seen, and their IDs must not be used again.
    private static let unseenTimelines: Timeline = 10

    /// - Parameter asCopy: Whether the promotion is for a test. The source then keeps its writes, so nothing
    ///   is lost, and it is not told of the promotion.
    mutating func handlePromoteClusterCommand(
        dryRun: Bool, force: Bool, asCopy: Bool, _ document: ClusterDocument
    ) -> CommandAnswer {
        if document.demotion != nil, !asCopy {
            return handleUndoDemotionCommand(dryRun: dryRun, force: force, document)
        }
        if isSuperseded, !asCopy { return handleReopenCommand(dryRun: dryRun, force: force, document) }
        guard let source = document.source else { return .refused("this cluster is not a standby cluster") }
        guard source.end == nil else {
            return CommandAnswer(verdict: .accepted, lines: ["the promotion has begun"])
        }
        if isPaused { return .refused("the cluster is paused: first run `matriarch resume`") }
        guard store.data.state == .valid else {
            return .refused("the leader \(me) \(store.data.state.condition)")
        }
        guard isStandbyClusterLeader, raft.canPropose, !document.voters.isJoint else {
            return .tryAgain("another change of the cluster's configuration is still in progress")
        }
        guard let look = leadership?.source.takeFreshView(at: now) else {
            return .tryAgain(
                "the cluster is not promoted yet, because its check of the source cluster has not "
                    + "finished. Try again")
        }
        guard let end = look.shutdown ?? postgres.report?.position, document.counts(end, of: me),
            !store.data.isOnLostBranch(end)
        else {
            return .tryAgain(
                "this cluster can't be promoted: the WAL of its leader \(me) differs from the source's, or "
                    + "is not yet known to match. Check \(me) in `matriarch status` before you try again")
        }
        let losses = asCopy ? [look.mismatch].compactMap(\.self) : losses(ofLeavingAt: end, look)
        if !force, !losses.isEmpty, isCatchingUp(by: look) {
            return .tryAgain("a standby of the source cluster has WAL that this cluster has not received yet")
        }
        let shutdown =
            look.shutdownTime.map { ["the received WAL ends with the source cluster's shutdown at \($0)"] }
            ?? []
        guard force || losses.isEmpty else { return .refused(Node.refusalToPromote(losing: losses, look)) }
        let steps = Node.promotionSteps(leavingAt: end, asCopy: asCopy, document)
        let lines = losses.map(CommandOutputLine.warning) + (shutdown + steps).map(CommandOutputLine.plain)
        if dryRun { return CommandAnswer(verdict: .accepted, content: lines) }
        var next = leaving(source, at: end, isProven: losses.isEmpty && !asCopy, document)
        if asCopy { next = next.asCopy() }
        if !asCopy, !losses.isEmpty { reportCommitsLeft(atSourceAfter: end) }
        let news =
            "this cluster is being promoted \(asCopy ? "as a copy " : "")at an operator's request: it stops "
            + "following the source cluster at WAL position \(end)"
        let told = [news] + shutdown + losses
        record(.clusterPromoted, losses.isEmpty ? .notice : .warning, told.joined(separator: "; "))
        stepRaft(.propose(next))
        return CommandAnswer(verdict: .accepted, content: lines)
    }

    /// Raises the alarm `commits-lost` for a forced promotion that keeps the source's WAL up to `end`.
    private mutating func reportCommitsLeft(atSourceAfter end: WALPosition) {
        let received = peers.trail.time(atOrBefore: end.lsn).map {
            ", which arrived here \((now - $0).wholeSeconds + 1) s before this alarm"
        }
        alarms.reportLoss(
            "this promotion may discard commits that the source acknowledged after WAL position \(end)"
                + "\(received ?? ""). That WAL is in pg_wal at the source. `matriarch cluster demote` there "
                + "moves it to <data_directory>.diverged",
            in: raft.term, on: me, at: now)
    }

    /// Returns the document that ends the replication from `source` at the position `end`.
    ///
    /// - Parameter isProven: Whether the source is known to have written nothing after `end`.
    private func leaving(
        _ source: StandbySource, at end: WALPosition, isProven: Bool, _ document: ClusterDocument
    ) -> ClusterDocument {
        var next = document
        next.source?.end = end
        (next.formerSource, next.formerSourceRole) = (hostsToExempt(), source.login.role)
        next.partner = source.login
        next.maximumTimeline += max(settings.timelineGap, isProven ? 0 : Node.unseenTimelines)
        next.durability.current = SyncQuorum.SyncSet([me])
        if document.durability.mode == .automatic, mayBeginInQuorum(document) {
            next.durability.mode = .quorum
        }
        return next
    }

    private static func promotionSteps(leavingAt end: WALPosition, asCopy: Bool, _ document: ClusterDocument)
        -> [String]
    {
        let copy =
            "the source cluster is not told to close, and this copy receives none of its further writes"
            + (document.backup == nil
                ? ""
                : ". Backups are turned off here, since the source may use the same repository")
        return [
            "this cluster stops following the source cluster at WAL position \(end). A member "
                + "that has all WAL up to that position becomes the primary",
            asCopy ? copy : "a source that runs Matriarch refuses writes once this cluster has reached it",
            "if the source cluster runs again and has not been demoted, drop the replication slot "
                + "\(document.sourceSlot) there. Otherwise that slot will retain WAL",
        ]
    }

    private static func refusalToPromote(losing losses: [String], _ look: SourceClusterStatus) -> String {
        let facts = losses.joined(separator: "; ")
        let time =
            look.shutdownTime.map { " The received WAL ends with the source cluster's shutdown at \($0)." }
            ?? ""
        return "the promotion is refused: \(facts).\(time) \(remedyForLoss(look)). "
            + "Alternatively, accept the risk with --force"
    }

    /// Returns advice on what the operator can do so that the promotion loses no commits.
    private static func remedyForLoss(_ look: SourceClusterStatus) -> String {
        look.server?.isPrimary == true
            ? "Demote the source cluster, or shut it down cleanly. For a test beside the source, use --copy"
            : "This cluster must see the source shut down cleanly. Do these steps in order: (1) "
                + "keep the applications away from the source cluster, and start it if it is stopped, "
                + "so that it can send its remaining WAL; (2) wait until `matriarch status --check` "
                + "passes on this cluster; (3) shut the source cluster down cleanly; (4) run "
                + "`matriarch cluster promote` again"
    }

    /// Whether the leader is still receiving WAL from a standby of the source, according to the probe result
    /// `look`. A leader that was not streaming when the source's primary shut down gets the remaining WAL in
    /// this way.
    private func isCatchingUp(by look: SourceClusterStatus) -> Bool {
        guard let server = look.server, !server.isPrimary, let own = look.own, look.failure == nil else {
            return false
        }
        return leadership?.source.proof.isUnbroken == true && own.lsn < server.position.lsn
    }

    /// Whether the promoted cluster can use synchronous replication from its first commit on, which takes two
    /// suitable streaming standbys. With `synchronous_mode = auto`, the first commits would otherwise be
    /// asynchronous.
    private func mayBeginInQuorum(_ document: ClusterDocument) -> Bool {
        let standbys = document.members.count { member in
            guard member.id != me, member.region == document.primaryRegion,
                isReachable(member.id), let theirs = peers.report(of: member.id)?.report
            else { return false }
            return theirs.dataState == .valid && theirs.streaming && theirs.unfitForQuorum == nil
        }
        return settings.unfitForQuorum == nil && standbys >= 2
    }

    /// Returns a warning for each way in which a promotion at the WAL position `end` could lose or damage
    /// data. The result is empty only if the source has shut down cleanly, has not run since, and this member
    /// has all of its WAL.
    private func losses(ofLeavingAt end: WALPosition, _ look: SourceClusterStatus) -> [String] {
        var losses: [String] = []
        if let server = look.server, server.isPrimary {
            losses.append(
                "the source cluster (\(server.host)) still accepts writes, "
                    + "which this cluster will not receive after its promotion")
        } else if look.shutdown == nil {
            losses.append(
                "the WAL received from the source cluster does not end with a shutdown record, so the "
                    + "source's last commits may be missing")
        } else if let doubt = leadership?.source.proof.doubt(aboutShutdownAt: end) {
            losses.append(doubt)
        }
        if let seen = leadership?.source.proof.furthest, seen.lsn > end.lsn {
            losses.append(
                "at least \(end.lsn.behind(seen.lsn)) bytes of the source cluster's WAL are "
                    + "missing on this cluster")
        }
        if look.server?.isPrimary != true {
            losses += look.doubts.map {
                "the source cluster's current state is uncertain, so it may still accept writes (\($0))"
            }
        }
        if sourceMismatch != nil {
            losses.append(
                "an earlier comparison found that the source cluster's WAL differs from this "
                    + "cluster's, so their data may differ")
        }
        return losses + [look.mismatch].compactMap(\.self)
    }
}

extension Command {
    /// Whether this command needs a primary, so that a standby cluster refuses the command.
    var needsPrimary: Bool {
        switch self {
        case .upgrade(.begin): false
        case .switchover, .callOff, .forceFailover, .backup, .schedule, .release, .upgrade,
            .secure(.operatorPassword), .secure(.replicationPassword):
            true
        case .forceQuorum, .removeMember, .promoteVoter, .demoteVoter, .reinitialize, .restartPostgres,
            .pause, .resume, .configure, .secure, .promoteCluster, .demoteCluster, .signalSwitchover, .stop:
            false
        }
    }
}

extension ClusterDocument {
    /// Returns this document for a copy, which leaves its source and the source's backups alone.
    fileprivate func asCopy() -> ClusterDocument {
        var next = self
        (next.isCopy, next.partner) = (true, nil)
        (next.backup, next.backupRecord, next.backupVerification, next.secondBackups) = (nil, nil, nil, nil)
        return next
    }

    /// Returns the reason not to promote a member whose WAL ends at `lsn`, if that is less WAL than the
    /// cluster had when it stopped following its source. Otherwise returns nil.
    func lackOfSourceWAL(at lsn: LSN) -> String? {
        guard let end = source?.end, lsn < end.lsn else { return nil }
        return "no available member is known to have all the WAL that this cluster received from its "
            + "source (up to \(end)). Bring back a member of this cluster that has that WAL; "
            + "\(OperatorOverride.forceFailoverHint)"
    }
}
