import Consensus

// `matriarch cluster demote`. The command line asks again and again, and each answer moves the demotion on
// as far as it can go (protocol: Standby clusters).

extension Node {
    /// Clients could not write while the source fetches and replays more.
    private static let mostSourceLag: UInt64 = 128 << 20
    /// A standby cluster looks for a new primary each second, and is promoted only after it has seen it run.
    private static let leastOpenTime = Duration.seconds(3)

    mutating func judgeDemotion(to login: SourceLogin, dryRun: Bool, _ document: ClusterDocument)
        -> CommandAnswer
    {
        guard document.demotion == nil, document.source == nil else {
            return judgeRepeatedDemotion(to: login, dryRun: dryRun, document)
        }
        if let refusal = refusalToDemote(to: login, document) { return .refused(refusal) }
        if let reason = demotionWait(document) { return .tryAgain(reason) }
        leadership?.source.aim(at: login)
        guard let look = leadership?.source.takeFreshView(at: now) else {
            return .tryAgain("the source has not answered yet")
        }
        guard let server = look.server else {
            return .refused("the source can't be asked: \(look.silence)")
        }
        let objection = objection(toDemotingFor: server) ?? look.failure
        guard objection != nil || server.isPrimary || isSettledForStop else {
            return .tryAgain("no primary has been open for \(Node.leastOpenTime.wholeSeconds) s")
        }
        if let why = objection ?? refusalToStop(for: server) {
            return .refused("the source \(server.host) could not take over: \(why)")
        }
        if dryRun { return CommandAnswer(verdict: .accepted, content: plan(server, look, document)) }
        if isOpen, !server.isPrimary, let step = leadership?.demotion.nextStep(at: sourceLookBegan) {
            leadership?.demotion.want(step)
            return .tryAgain(step.rawValue)
        }
        var next = document
        (next.demotion, next.scheduled) = (login, [])
        record(.clusterDemoted, .notice, "the cluster stops writes for \(server.host) (asked by command)")
        drive(.propose(next))
        return .tryAgain("the demotion is being committed")
    }

    private var sourceLookBegan: Instant { leadership?.source.last?.began ?? now }

    private func refusalToDemote(to login: SourceLogin, _ document: ClusterDocument) -> String? {
        if let mixedVersions, !view.refusesWrites { return mixedVersions }
        if let phase = document.upgrade?.phase, phase.isUndecided || phase.keepsReserve || phase.holdsClients
        {
            return "an upgrade is under way: first finish it"
        }
        let own = document.members.first { member in
            member.kind == .data
                && login.hosts.contains(.init(address: member.address, port: member.postgresPort))
        }
        return own.map {
            "--source names \($0.id), a member of this cluster: name the hosts of the other site"
        }
    }

    /// A cluster that can't open is demoted as it stands.
    private func demotionWait(_ document: ClusterDocument) -> String? {
        if document.systemIdentifier == nil { return "the cluster has no database yet" }
        if switchover.isRunning || requests.restart != nil { return "a switchover or a restart is under way" }
        if isOpen, let reason = changesBlocked(document) { return reason }
        guard raft.canPropose else { return "another change of the cluster is being committed" }
        if let job = jobs.checkpoint, job.order.kind == .checkpoint {
            return DemotionRun.Step.checkpoint.rawValue + (job.progress.map { ": \($0)" } ?? "")
        }
        return leadership?.demotion.due == .endIdle && isOpen ? DemotionRun.Step.endIdle.rawValue : nil
    }

    /// Whether a source that is not promoted yet will get a shutdown that it trusts, or no primary may open.
    private var isSettledForStop: Bool {
        guard isOpen, let opened = leadership?.primary.openedAt else { return sourceRefusal != nil }
        return now - opened >= Node.leastOpenTime
    }

    /// The standby that is not a member, and is to get the last WAL.
    var foreignStandby: StandbyProgress? {
        let foreign = postgres.report?.standbys.filter {
            !$0.name.hasPrefix("matriarch") && $0.replayed != nil
        }
        let clusters = foreign?.filter { $0.name.hasPrefix(StandbySource.slotPrefix) } ?? []
        return (clusters.isEmpty ? foreign : clusters)?.max { $0.replayed ?? .zero < $1.replayed ?? .zero }
    }

    /// Why writes would stop for long, or for nothing.
    private func refusalToStop(for server: SourceView.Server) -> String? {
        guard isOpen, !server.isPrimary, let written = postgres.report?.position?.lsn else { return nil }
        guard let replayed = foreignStandby?.replayed else {
            return "no standby of another site streams from \(me): see `matriarch status` there"
        }
        let lag = min(replayed, server.position.lsn).behind(written)
        guard lag > Node.mostSourceLag else { return nil }
        return "it is \(lag.byteSize) behind, and clients could not write while it catches up: repeat the "
            + "command when that is less than \(Node.mostSourceLag.byteSize)"
    }

    private func plan(_ server: SourceView.Server, _ look: SourceView, _ document: ClusterDocument)
        -> [AnswerLine]
    {
        var warnings = look.doubts.map { "a host of the source does not answer (\($0))" }
        let next = document.following(server, by: me, in: raft.term)
        if server.isPrimary, let end = ownReport().position,
            let fork = next.divergence(of: end, knowing: next.branches(lostFrom: document))?.fork
        {
            warnings.append(
                "the source takes writes already, and lacks those here since \(fork) "
                    + "(\(fork.lsn.behind(end.lsn).byteSize) of WAL): they are given up, and each member "
                    + "keeps at most \(Divergence.keptBytes.byteSize) of that WAL in "
                    + "<data_directory>.diverged")
        }
        if let names = slots.own?.logical.map(\.name), !names.isEmpty {
            let list = SlotList.abridged(names).joined(separator: ", ")
            warnings.append("the logical slots \(list) are dropped, and the source does not get them")
        }
        if !document.scheduled.isEmpty {
            warnings.append("the scheduled switchovers and restarts are dropped")
        }
        let steps = [
            "the primary shuts down, and none opens here again, also after a reboot",
            "the cluster follows \(server.host)" + (server.isPrimary ? "" : " once that site is promoted"),
        ]
        return warnings.map(AnswerLine.warning) + steps.map(AnswerLine.plain)
    }

    /// Takes another login, and tells how far the demotion is.
    private mutating func judgeRepeatedDemotion(
        to login: SourceLogin, dryRun: Bool, _ document: ClusterDocument
    )
        -> CommandAnswer
    {
        if document.source?.end != nil { return .refused("the cluster is being promoted") }
        guard let known = document.demotion ?? document.source?.login,
            document.demotion != nil || document.sourceSince != nil
        else { return .refused("this is a standby cluster already: standby_source names its source") }
        if let refusal = refusalToDemote(to: login, document) { return .refused(refusal) }
        if dryRun {
            let change = login == known ? "" : ", and takes this login without trying it"
            return CommandAnswer(verdict: .accepted, lines: ["the cluster is demoted already\(change)"])
        }
        guard raft.canPropose else { return .tryAgain("a change of the cluster is being committed") }
        guard login == known else {
            var next = document
            if next.source == nil { next.demotion = login } else { next.source?.login = login }
            _ = propose(next, "the login for the source is changed (asked by command)")
            return .tryAgain("the login for the source is being committed")
        }
        guard document.demotion == nil else { return answerAboutStop(document) }
        return CommandAnswer(
            verdict: .accepted, lines: ["the source is promoted, and the cluster follows it"])
    }

    private func answerAboutStop(_ document: ClusterDocument) -> CommandAnswer {
        guard let primary = document.primary?.member, let leadership, leadership.source.last != nil,
            promotedSource == nil
        else { return .tryAgain(decision.reason ?? "the source is being asked") }
        let told = primary == me ? ownReport() : isReachable(primary) ? report(of: primary)?.report : nil
        guard
            told.map({ $0.rule == Rule.awaitSource.name })
                ?? (now - leadership.startedAt >= raft.timings.lease)
        else { return .tryAgain("\(primary) is stopping" + (told?.reason.map { ": \($0)" } ?? "")) }
        guard told?.role == MemberRole.none, let end = told?.position else {
            let warning =
                "\(primary) did not shut down cleanly, so the source may lack the last commits and refuse "
                + "its promotion. Run `matriarch cluster promote --force` here, and demote this cluster again"
            return CommandAnswer(verdict: .accepted, content: [.warning(warning)])
        }
        let line = "\(primary) has shut down at \(end): now run `matriarch cluster promote` at the source"
        return CommandAnswer(verdict: .accepted, lines: [line])
    }

    /// `matriarch cluster promote` before the source is promoted. The document still has all that a failover
    /// needs.
    mutating func judgeEndOfDemotion(dryRun: Bool, force: Bool, _ document: ClusterDocument) -> CommandAnswer
    {
        let risk = "both sites take writes if the source is promoted too, now or later"
        guard force else {
            return .refused("the cluster is demoted, and \(risk). Promote the source, or agree with --force")
        }
        guard raft.canPropose else { return .tryAgain("another change of the cluster is being committed") }
        guard let look = leadership?.source.takeFreshView(at: now), promotedSource == nil else {
            return .tryAgain("the source is being asked")
        }
        let warnings = [risk] + look.doubts.map { "the source may take writes already (\($0))" }
        let lines = warnings.map(AnswerLine.warning) + [.plain("the demotion is undone, and a primary opens")]
        if dryRun { return CommandAnswer(verdict: .accepted, content: lines) }
        var next = document
        next.demotion = nil
        record(.clusterPromoted, .warning, "the demotion is undone (asked by command)")
        drive(.propose(next))
        return CommandAnswer(verdict: .accepted, content: lines)
    }
}
