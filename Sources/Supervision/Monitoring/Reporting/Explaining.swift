public import Consensus

/// Builds the output of `matriarch explain`: whether the cluster accepts writes, why the primary is the
/// primary, which other members could replace it, and what an operator should do.
extension Node {
    public func explanation(at now: Instant) -> ClusterExplanation {
        let status = status(at: now)
        var told = ClusterExplanation(
            cluster: status.cluster, node: status.node, term: status.term, primary: status.primary,
            writable: status.writable, summary: "", reasons: primaryReasons(status), blockages: [],
            members: [], losses: [])
        told.summary = summary(status)
        told.blockages = status.blockages ?? []
        told.alarms = status.problems?.filter { $0.severity == .alarm }
        guard let document else { return told }
        told.members = document.members.map { candidate($0, document) }
        for index in told.members.indices where view.refusesWrites {
            told.members[index].canLead = false
            told.members[index].reasons = ["no member is promoted until you run `matriarch cluster promote`"]
        }
        if openPrimary != nil { (told.losses, told.zoneLosses) = (losses(document), zoneLosses(document)) }
        return told
    }

    private func summary(_ status: StatusReport) -> String {
        if let summary = status.sourceSummary { return "This is a standby cluster: " + summary }
        guard let primary = status.primary else {
            let last = document?.primary.map { ". The last primary was \($0.member)" } ?? ""
            return "No member accepts writes, as far as \(me) knows" + last
        }
        if let target = status.switchoverTo {
            return "\(primary) is the primary and is switching over to \(target)"
        }
        if let disk = status.readOnly {
            return "\(primary) is the primary, but refuses applications' writes, because \(disk)"
        }
        return "\(primary) is the primary " + (status.writable ? "and accepts writes" : "but is not writable")
    }

    private func primaryReasons(_ status: StatusReport) -> [String] {
        guard let document, let primary = document.primary, status.primary == primary.member.name else {
            return []
        }
        var reasons: [String] = []
        if let lineage = document.currentLineage {
            let since = "in term \(lineage.epoch)"
            reasons.append(
                document.isFirst(lineage)
                    ? "\(primary.member) bootstrapped the cluster \(since)"
                    : "\(lineage.member) was promoted \(since), which started timeline \(lineage.timeline)")
        }
        let voters = document.voters.all.map(\.name).joined(separator: ", ")
        let left =
            status.leaseLeftMilliseconds.map { ", which has \($0 / 1000).\($0 % 1000 / 100) s left" } ?? ""
        reasons.append(
            document.voters.all == [primary.member]
                ? "it is the only voter, so there is no automatic failover"
                : "a majority of the voters (\(voters)) keeps renewing its lease as primary\(left)")
        reasons.append(
            "to prevent two primaries, no other member can be promoted before the primary's lease expires")
        let report = primary.member == me ? ownReport() : peers.report(of: primary.member)?.report
        // A fault that keeps clients from connecting is left out here, because `blockages` reports it.
        return reasons + (report?.notReady ?? []).filter { $0.barsClients != true }.map(\.explained)
    }

    /// Returns whether `member` could be the primary now, with the reasons, and what its agent is doing.
    private func candidate(_ member: Member, _ document: ClusterDocument)
        -> ClusterExplanation.PromotionEligibility
    {
        let report = member.id == me ? ownReport() : peers.report(of: member.id)?.report
        let isPrimary = member.id == openPrimary
        let obstacles = isPrimary ? [] : obstacles(to: member, document)
        var line = ClusterExplanation.PromotionEligibility(
            name: member.id.name, canLead: obstacles.isEmpty, reasons: obstacles)
        if obstacles.isEmpty {
            line.reasons = [isPrimary ? "it is the primary" : merits(of: member, report)]
        }
        guard member.id == me || isReachable(member.id), let report else { return line }
        let despite = obstacles.isEmpty && !isPrimary ? "it can still be promoted, but " : ""
        line.reasons += (report.notReady ?? []).map { despite + $0.explained }
        line.rule = report.rule
        line.ruleWhy = Rule.all.first { $0.name == report.rule }?.why
        line.waitsFor = report.reason
        return line
    }

    private func obstacles(to member: Member, _ document: ClusterDocument) -> [String] {
        // While there is no primary, no member can stream and the last primary may become primary again.
        // So the obstacles that assume a running primary are skipped then.
        let own = PromotionObstacle.all
            .filter { openPrimary != nil || $0.scope == .always || $0.scope == .unlessNamed }
            .compactMap { $0.text(self, member, document) }
        if own.isEmpty, openPrimary == nil, let flaw = leadership?.promotion.answer(of: member.id)?.flaw {
            return [flaw]
        }
        guard own.isEmpty, missingMajority(document) != nil else { return own }
        return ["no member can be promoted without a majority of the voters"]
    }

    /// Describes why a standby is able to take over, and how far its WAL replay is behind.
    private func merits(of member: Member, _ report: MemberReport?) -> String {
        var merits = ["it is a voter"]
        if report?.streaming == true { merits.append("is streaming") }
        if let theirs = report?.replayed ?? report?.position?.lsn, let newest = peers.lastPrimary {
            let lag = theirs.behind(newest.lsn)
            merits.append(lag == 0 ? "has no lag" : "is \(lag.byteSize) behind")
        }
        if hasMuchToReplay(member.id) {
            merits.append("needs about \(replayTime(of: member.id).roughly) to replay its WAL")
        }
        return merits.joined(separator: ", ")
    }

    /// Returns the reasons why clients cannot write, with their remedies. Call it only if `status` is not
    /// writable.
    func blockages(_ status: StatusReport) -> [ClusterExplanation.WriteBlocker] {
        guard let document else {
            return [.init(reason: seekingReason, remedy: "run `matriarch doctor` on each node")]
        }
        if let primary = status.primary {
            if let bar = readinessFault(of: MemberID(primary)), bar.barsClients == true {
                return [
                    .init(
                        reason: "\(primary) refuses all client connections: \(bar.reason)", remedy: bar.remedy
                    )
                ]
            }
            let line = status.members.first { $0.name == primary }
            let cause = line?.found.folded().first { root in
                [root].unfolded.contains { $0.isOf(.writesStuck) }
            }
            let told = primary == me.name ? status.reason : line?.reason
            return [
                .init(
                    reason: cause?.text ?? told ?? "\(primary) has not committed a write lately",
                    remedy: missingMajority(document)?.remedy ?? cause?.remedy
                        ?? "if this lasts, run `matriarch explain` on \(primary)")
            ]
        }
        if let blockage = identityBlockage ?? missingMajority(document) {
            return [blockage]
        }
        if view.followsSource { return [.init(reason: StandbySource.refusal, remedy: nil)] }
        if view.isDemoting {
            return [
                .init(
                    reason: "the cluster was demoted to a standby cluster, so it refuses writes on purpose",
                    remedy: "to let the other site accept writes, run `matriarch cluster promote` "
                        + "there, unless you have done so already")
            ]
        }
        if isPaused { return [.init(reason: "the cluster is paused", remedy: "`matriarch resume`")] }
        guard let leader = heardLeader else { return [election] + failedMembers(status) }
        return [opening(under: leader, document)] + failedMembers(status)
    }

    /// Explains why `leader` has been elected but does not accept writes as primary yet.
    private func opening(under leader: MemberID, _ document: ClusterDocument)
        -> ClusterExplanation.WriteBlocker
    {
        let told = leader == me ? ownReport() : peers.report(of: leader)?.report
        let rule = Rule.all.first { $0.name == told?.rule }
        // `Rule.primary` describes a working primary, so its text cannot explain why writes are refused.
        let why = rule === Rule.primary ? nil : rule?.why
        let reason = told?.reason ?? why ?? "it has reported no reason yet"
        var remedy = rule?.remedy
        if rule === Rule.awaitFreeze, document.members.allSatisfy({ isReachable($0.id) }) {
            remedy =
                "fix the Postgres errors that the members report; their server logs have details "
                + "(all members are reachable)"
        }
        return .init(
            reason: "\(leader) was elected leader, but does not accept writes as primary yet: \(reason)",
            remedy: remedy)
    }

    private func failedMembers(_ status: StatusReport) -> [ClusterExplanation.WriteBlocker] {
        status.members.filter { $0.state == .failed }.map { member in
            .init(
                reason: "\(member.name): \(member.reason ?? "it has failed")",
                remedy: "fix the error on \(member.name); its agent then continues by itself")
        }
    }

    private func missingMajority(_ document: ClusterDocument) -> ClusterExplanation.WriteBlocker? {
        guard heardLeader == nil || isLeader, !document.voters.isMajority(isReachable) else {
            return nil
        }
        let silent = document.voters.all.filter { !isReachable($0) }
        let list = silent.map { member in
            guard let heard = peers.report(of: member) else {
                return "\(member) (no contact since this agent started)"
            }
            return "\(member) (last heard \((now - heard.at).milliseconds / 1000) s ago)"
        }.joined(separator: ", ")
        return .init(
            reason: "\(me) can't reach a majority of the voters; no answer from: \(list)",
            remedy: "bring one of them back, or repair the network to it; writes then resume by themselves"
                + (raft.hasLeaderTimedOut ? ". If they are gone for good: `matriarch quorum force`" : ""))
    }

    /// The explanation for the case that there is no Raft leader although a majority of the voters is
    /// reachable.
    private var election: ClusterExplanation.WriteBlocker {
        switch outlook(without: []) {
        case .goesOn, .takeover:
            return .init(reason: "the voters are about to elect a leader", remedy: nil)
        case .stops(let reason):
            return .init(
                reason: "no member can become primary: \(reason)",
                remedy: "fix the problems that the members report below")
        }
    }

    /// Predicts the effect of losing each reachable member, the primary first. Other members whose loss has
    /// the same effect share one entry.
    private func losses(_ document: ClusterDocument) -> [ClusterExplanation.MemberLossForecast] {
        var losses: [ClusterExplanation.MemberLossForecast] = []
        let primaryFirst = document.members.map(\.id).filter { $0 == openPrimary }
        let others = document.members.map(\.id).filter { $0 != openPrimary && isReachable($0) }
        for member in primaryFirst + others {
            let loss = loss(of: [member], document)
            if let alike = losses.firstIndex(where: { $0.text == loss.text && member != openPrimary }) {
                losses[alike].lost.append(member.name)
            } else {
                losses.append(loss)
            }
        }
        return losses
    }

    /// Predicts the effect of losing each zone of the primary region. A member without a zone is not counted
    /// in any zone.
    private func zoneLosses(_ document: ClusterDocument) -> [ClusterExplanation.ZoneLossForecast] {
        let near = document.members.filter { $0.region == document.primaryRegion }
        return Set(near.compactMap(\.zone)).sorted().map { zone in
            let loss = loss(of: near.filter { $0.zone == zone }.map(\.id), document)
            return ClusterExplanation.ZoneLossForecast(
                zone: zone, lost: loss.lost, outcome: loss.outcome, text: loss.text)
        }
    }

    private func loss(of members: [MemberID], _ document: ClusterDocument)
        -> ClusterExplanation.MemberLossForecast
    {
        let outlook = outlook(without: members)
        // Find out whether one more loss would stop writes. Only reachable voters are tried: a majority
        // never needs a non-voter, and an unreachable member counts as lost already.
        let next = document.voters.all.filter { !members.contains($0) && isReachable($0) }
        let fatal = next.filter { !self.outlook(without: members + [$0]).isSurvivable }
        let which = fatal == next ? "losing one more member" : "the loss of \(Node.either(fatal))"
        let then =
            fatal.isEmpty ? "the cluster can survive the loss of one more member" : "\(which) stops writes"
        var loss = ClusterExplanation.MemberLossForecast(
            lost: members.map(\.name), outcome: .writesGoOn, successors: [], bearsAnother: fatal.isEmpty,
            text: "")
        switch outlook {
        case .goesOn(let pause):
            let wait = pause == .zero ? "" : " after \(pause.milliseconds / 1000) s"
            loss.text = "writes continue\(wait). After that, \(then)"
        case .takeover(let successors):
            loss.outcome = .takeover
            loss.successors = successors.map(\.name)
            let others = Array(successors.dropFirst())
            let instead =
                others.isEmpty
                ? "" : ". If \(Node.either(others)) has more WAL by then, that member takes over instead"
            let fault = readinessFault(of: successors[0]).map {
                ". \(successors[0]) would still be chosen, although it fails a readiness check: \($0.reason)"
            }
            let downtime = downtime(until: successors[0], without: members)
            loss.downtimeSeconds = Double(downtime.milliseconds) / 1000
            loss.text =
                "\(successors[0]) takes over in about \(downtime.roughly), and "
                + "\(document.durability.failoverDataLossText)\(fault ?? "")\(instead). After that, \(then)"
        case .stops(let reason):
            loss.outcome = .writesStop
            loss.bearsAnother = false
            loss.text = "writes stop: \(reason)"
        }
        return loss
    }

    private static func either(_ members: [MemberID]) -> String {
        members.map(\.name).joined(separator: " or ")
    }
}

extension ReadinessFault {
    fileprivate var explained: String { "it is not ready: \(reason); \(remedy)" }
}

extension SyncQuorum {
    /// A phrase that says whether a failover can lose acknowledged writes in this synchronous mode.
    fileprivate var failoverDataLossText: String {
        allowsLoss
            ? "the newest acknowledged writes may be lost (synchronous_mode is \(mode.rawValue))"
            : "no acknowledged write is lost"
    }
}
