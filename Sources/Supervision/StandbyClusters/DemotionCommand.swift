import Consensus

// This file handles `matriarch cluster demote`, which stops this cluster's primary so that another site (the
// source) can take over the writes. The command line repeats its request until it gets a final answer, and
// each request advances the demotion as far as possible (protocol: Standby clusters).

extension Node {
    /// The maximum replication lag of the other site, in bytes, at which a demotion is allowed. Clients can
    /// write at neither site until that site has received and replayed the remaining WAL.
    private static let maximumSourceLag: UInt64 = 128 << 20
    /// The minimum time that the primary must have accepted writes before a demotion stops it. The other site
    /// polls for a new primary once a second, and trusts a shutdown only if it has seen that primary running.
    private static let minimumPrimaryUptime = Duration.seconds(3)

    mutating func handleDemoteClusterCommand(
        to login: SourceConnectionSettings, dryRun: Bool, _ document: ClusterDocument
    )
        -> CommandAnswer
    {
        guard document.demotion == nil, document.source == nil else {
            return handleRepeatedDemoteCommand(to: login, dryRun: dryRun, document)
        }
        if let refusal = refusalToDemote(to: login, document) { return .refused(refusal) }
        if let reason = demotionWait(document) { return .tryAgain(reason) }
        leadership?.source.aim(at: login)
        guard let look = leadership?.source.takeFreshView(at: now) else {
            return .tryAgain("the other site has not answered yet")
        }
        guard let server = look.server else {
            return .refused("the other site can't be queried: \(look.silence)")
        }
        let objection = objection(toDemotingFor: server) ?? look.failure
        guard objection != nil || server.isPrimary || isSettledForStop else {
            return .tryAgain(
                "the demotion waits until the primary has accepted writes for "
                    + "\(Node.minimumPrimaryUptime.wholeSeconds) s, so that "
                    + "the other site can find this primary"
            )
        }
        if let why = objection ?? refusalToStop(for: server, look.comparison) {
            return .refused("the other site (\(server.host)) can't take over: \(why)")
        }
        // The operator has agreed to a plan from an earlier dry run, but the other site may have been
        // promoted since then. So a loss of writes is refused once if the last answer did not warn of it.
        let loss = lossOfDemotion(to: server, look.comparison)
        let isUntold = loss != nil && leadership?.demotion.hasWarnedOfLoss != true
        leadership?.demotion.hasWarnedOfLoss = loss != nil
        if dryRun { return CommandAnswer(verdict: .accepted, content: plan(server, look, loss, document)) }
        if isUntold, let loss {
            return .refused(
                "the cluster was not demoted, because data could be lost: \(loss). To accept this "
                    + "loss and demote the cluster, repeat the same command")
        }
        if isOpen, !server.isPrimary, let step = leadership?.demotion.nextStep(at: sourceLookBegan) {
            leadership?.demotion.want(step)
            return .tryAgain(step.rawValue)
        }
        var next = document
        (next.demotion, next.scheduled) = (login, [])
        let told = [
            "this cluster is being demoted at an operator's request: it stops accepting writes, "
                + "and will follow \(server.host)", loss,
        ].compactMap { $0 }
        record(.clusterDemoted, loss == nil ? .notice : .warning, told.joined(separator: "; "))
        stepRaft(.propose(next))
        return .tryAgain("the demotion is being committed")
    }

    private var sourceLookBegan: Instant { leadership?.source.last?.began ?? now }

    private func refusalToDemote(to login: SourceConnectionSettings, _ document: ClusterDocument) -> String? {
        if let phase = document.upgrade?.phase, phase.isUndecided || phase.keepsReserve || phase.holdsClients
        {
            return "an upgrade is under way: finish the upgrade first"
        }
        let own = document.members.first { member in
            member.kind == .data
                && login.hosts.contains(.init(address: member.address, port: member.postgresPort))
        }
        return own.map {
            "--source names \($0.id), a member of this cluster: name the hosts of the other site"
        }
    }

    /// Returns the reason why the demotion must wait, or nil if it can proceed. A cluster whose primary does
    /// not accept writes need not finish its pending changes first, and is demoted in its current state.
    private func demotionWait(_ document: ClusterDocument) -> String? {
        if document.systemIdentifier == nil { return "the cluster has not been initialized yet" }
        if switchover.isRunning || requests.restart != nil { return "a switchover or a restart is under way" }
        if isOpen, let reason = changesBlocked(document) { return reason }
        guard raft.canPropose else {
            return "another change of the cluster's configuration is still in progress"
        }
        if let job = jobs.checkpoint, job.order.kind == .checkpoint {
            return DemotionProgress.PreparationStep.checkpoint.rawValue
                + (job.progress.map { ": \($0)" } ?? "")
        }
        return leadership?.demotion.due == .endIdle && isOpen
            ? DemotionProgress.PreparationStep.endIdle.rawValue : nil
    }

    /// Whether the demotion may proceed although the other site is not promoted yet. Either the primary has
    /// accepted writes for long enough that the other site will trust its shutdown, or `standby_source`
    /// prevents any primary from accepting writes here.
    private var isSettledForStop: Bool {
        guard isOpen, let opened = leadership?.primary.openedAt else { return sourceRefusal != nil }
        return now - opened >= Node.minimumPrimaryUptime
    }

    /// The standby outside this cluster that is expected to receive the primary's last WAL; nil if none is
    /// connected. A Matriarch standby cluster is preferred, and then the standby that has replayed the most.
    var foreignStandby: StandbyProgress? {
        let foreign = postgres.report?.standbys.filter {
            !$0.name.hasPrefix("matriarch") && $0.replayed != nil
        }
        let clusters = foreign?.filter { $0.name.hasPrefix(StandbySource.slotPrefix) } ?? []
        return (clusters.isEmpty ? foreign : clusters)?.max { $0.replayed ?? .zero < $1.replayed ?? .zero }
    }

    /// Returns the reason not to stop the primary for the standby `server`, or nil if there is none. Writes
    /// would be interrupted for too long if that standby lags far behind, and to no purpose if it does not
    /// replicate from this cluster.
    private func refusalToStop(for server: SourceClusterStatus.SourceServer, _ comparison: WALComparison?)
        -> String?
    {
        guard isOpen, !server.isPrimary, let written = postgres.report?.position?.lsn else { return nil }
        guard let replayed = foreignStandby?.replayed else {
            return "it does not stream from \(me). Run `matriarch status` at that site to see why"
        }
        let lag = min(replayed, server.position.lsn).behind(written)
        guard lag > Node.maximumSourceLag else {
            // The standby that streams from this primary may be a different server from the one that the
            // command names. The WAL comparison confirms that the named server follows this cluster.
            let follows = comparison.map { $0.hasAllOfOwn || $0.hasAllOfTheirs } ?? false
            return follows
                ? nil
                : "it is a standby, and its WAL differs from this cluster's: "
                    + "see `matriarch status` at that site"
        }
        return "it is \(lag.byteSize) behind, and clients would be unable to write until it has caught "
            + "up. Repeat the command when the lag is less than \(Node.maximumSourceLag.byteSize)"
    }

    /// Returns a warning if the demotion discards, or may discard, acknowledged writes. Returns nil only if
    /// the other site is a standby that receives the remaining WAL during the shutdown, or if the WAL
    /// comparison proves that the other site has all of this cluster's WAL.
    private func lossOfDemotion(to server: SourceClusterStatus.SourceServer, _ comparison: WALComparison?)
        -> String?
    {
        if isOpen, !server.isPrimary { return nil }
        // Only the last primary knows where the cluster's WAL ends, and only while no member is allowed to
        // start accepting writes.
        let isEndKnown =
            isPrimaryOnRecord && sourceRefusal != nil && postgres.walEnd != nil
            && comparison?.own == postgres.walEnd
        if isEndKnown, comparison?.hasAllOfOwn == true { return nil }
        let fate =
            "those writes are discarded when this cluster follows that site. Each member saves "
            + "at most \(WALDivergence.keptBytes.byteSize) of the discarded WAL in "
            + "<data_directory>.diverged"
        let source = server.isPrimary ? "the other site, which already accepts writes," : "the other site"
        if let comparison, let fork = comparison.shared, fork.lsn < comparison.own.lsn {
            let amount = (isEndKnown ? "" : "at least ") + fork.lsn.behind(comparison.own.lsn).byteSize
            return "\(source) lacks \(amount) of WAL that this cluster wrote after position \(fork), "
                + "and \(fate)"
        }
        if comparison?.isDifferent == true {
            return "\(source) lacks writes that were made on this cluster, and \(fate)"
        }
        let doubt =
            isEndKnown || isOpen
            ? "the WAL needed to compare the two sites has been removed"
            : "the end of this cluster's WAL is not known"
        return "\(source) may lack writes that were made on this cluster. Matriarch can't check this, "
            + "because \(doubt). If writes are missing, \(fate)"
    }

    private func plan(
        _ server: SourceClusterStatus.SourceServer, _ look: SourceClusterStatus, _ loss: String?,
        _ document: ClusterDocument
    )
        -> [CommandOutputLine]
    {
        var warnings = look.doubts.map { "a host of the other site does not answer (\($0))" }
        if let loss { warnings.append(loss) }
        if let names = slots.own?.logical.map(\.name), !names.isEmpty {
            let list = PrimarySlotList.abridged(names).joined(separator: ", ")
            warnings.append("the logical slots \(list) will be dropped, not copied to the other site")
        }
        if !document.scheduled.isEmpty {
            warnings.append("the scheduled switchovers and restarts will be cancelled")
        }
        let steps = [
            "the primary will shut down, and this cluster will refuse writes, even after a reboot",
            "this cluster will follow \(server.host)"
                + (server.isPrimary ? "" : " once that site is promoted"),
        ]
        return warnings.map(CommandOutputLine.warning) + steps.map(CommandOutputLine.plain)
    }

    /// Handles `matriarch cluster demote` on a cluster that is already demoted or follows a source. Stores
    /// `login` if it differs from the stored connection settings, and reports the progress of the demotion.
    private mutating func handleRepeatedDemoteCommand(
        to login: SourceConnectionSettings, dryRun: Bool, _ document: ClusterDocument
    )
        -> CommandAnswer
    {
        if document.source?.end != nil { return .refused("the cluster is being promoted") }
        guard let known = document.demotion ?? document.source?.login,
            document.demotion != nil || document.sourceSince != nil
        else {
            return .refused(
                "this is a standby cluster already. To change the cluster that it follows, set "
                    + "standby_source")
        }
        if let refusal = refusalToDemote(to: login, document) { return .refused(refusal) }
        if dryRun {
            let change =
                login == known ? "" : "; these connection settings will be stored without being tested"
            let risk =
                "Matriarch does not check that the new hosts have all writes of this cluster. "
                + "Any writes that those hosts lack are discarded"
            let isOtherSite = !login.hosts.contains(where: known.hosts.contains) && document.demotion != nil
            let line = CommandOutputLine.plain("this cluster is already demoted\(change)")
            return CommandAnswer(verdict: .accepted, content: (isOtherSite ? [.warning(risk)] : []) + [line])
        }
        guard raft.canPropose else {
            return .tryAgain("a change of the cluster's configuration is being committed")
        }
        guard login == known else {
            var next = document
            if next.source == nil { next.demotion = login } else { next.source?.login = login }
            _ = propose(
                next,
                "`matriarch cluster demote` changed the connection settings for the site that this "
                    + "cluster is to follow")
            return .tryAgain("the connection settings for the other site are being committed")
        }
        guard document.demotion == nil else { return answerAboutStop(document) }
        return CommandAnswer(
            verdict: .accepted, lines: ["the other site was promoted, and this cluster now follows it"])
    }

    /// Returns the answer to the command while the demoted cluster does not follow the other site yet. The
    /// answer says whether the primary is still stopping, has shut down cleanly, or has not.
    private func answerAboutStop(_ document: ClusterDocument) -> CommandAnswer {
        guard let primary = document.primary?.member, let leadership, leadership.source.last != nil,
            promotedSource == nil
        else { return .tryAgain(decision.reason ?? "checking the state of the other site") }
        let told =
            primary == me ? ownReport() : isReachable(primary) ? peers.report(of: primary)?.report : nil
        guard
            told.map({ $0.rule == Rule.awaitSource.name })
                ?? (now - leadership.startedAt >= raft.timings.lease)
        else { return .tryAgain("\(primary) is stopping" + (told?.reason.map { ": \($0)" } ?? "")) }
        guard told?.role == MemberRole.none, let end = told?.position else {
            let warning =
                "\(primary) did not shut down cleanly, so the other site may lack the last commits "
                + "and refuse to be promoted. First undo the demotion: run `matriarch cluster promote "
                + "--force` on this cluster. Then demote this cluster again"
            return CommandAnswer(verdict: .accepted, content: [.warning(warning)])
        }
        let line =
            "\(primary) has shut down at WAL position \(end). "
            + "Now run `matriarch cluster promote` at the other site"
        return CommandAnswer(verdict: .accepted, lines: [line])
    }

    /// Handles `matriarch cluster promote` on a demoted cluster whose source is not promoted yet, which
    /// undoes the demotion. The cluster state still has its primary, timelines and synchronous standbys, so
    /// an ordinary failover restores writes once the demotion is removed.
    mutating func handleUndoDemotionCommand(dryRun: Bool, force: Bool, _ document: ClusterDocument)
        -> CommandAnswer
    {
        let risk = "both sites will accept writes if the other site is promoted too, now or later"
        guard force else {
            return .refused(
                "this cluster is demoted, and promoting it risks split brain: \(risk). "
                    + "Promote the other site instead, or accept the risk with --force")
        }
        guard raft.canPropose else {
            return .tryAgain("another change of the cluster's configuration is still in progress")
        }
        guard let look = leadership?.source.takeFreshView(at: now), promotedSource == nil else {
            return .tryAgain(
                "the demotion is not undone: the other site is still being checked, or has already "
                    + "been promoted. See `matriarch status` before you try again")
        }
        let warnings = [risk] + look.doubts.map { "the other site may already accept writes (\($0))" }
        let lines =
            warnings.map(CommandOutputLine.warning) + [
                .plain("the demotion is undone, and this cluster will accept writes again")
            ]
        if dryRun { return CommandAnswer(verdict: .accepted, content: lines) }
        var next = document.forgettingSuccessor()
        (next.partner, next.demotion, next.formerSource) = (document.demotion, nil, hostsToExempt())
        next.maximumTimeline += settings.timelineGap
        record(.clusterPromoted, .warning, "the demotion was undone at an operator's request")
        stepRaft(.propose(next))
        return CommandAnswer(verdict: .accepted, content: lines)
    }
}
