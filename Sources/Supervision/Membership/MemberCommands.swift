public import Consensus

/// The predicted result of the command `matriarch member remove` or `matriarch member demote-voter`, computed
/// without changing anything.
public struct MemberCommandPreview: Hashable, Codable, Sendable {
    public var answer: CommandAnswer
    /// Whether the command would disable automatic failover: a failover is possible now, but would not be
    /// possible with the remaining voters.
    public var endsFailover = false
}

/// What an operator's command changes about one member.
enum MemberChange {
    case remove
    case promoteVoter
    case demoteVoter
    case reinitialize
}

/// The leader's handling of an operator's commands to remove a member, change its vote, or clone it again
/// (protocol: Joining and voters). A refused command changes nothing, and its answer gives the reason.
extension Node {
    /// Refuses the `change`, or proposes the cluster document that begins it.
    mutating func handle(_ change: MemberChange, of member: MemberID, _ document: ClusterDocument)
        -> CommandAnswer
    {
        switch change {
        case .remove: handleRemoveMemberCommand(of: member, document)
        case .promoteVoter: handlePromoteVoterCommand(for: member, document)
        case .demoteVoter: handleDemoteVoterCommand(from: member, document)
        case .reinitialize: handleReinitCommand(of: member, document)
        }
    }

    /// The answer to a command, and the new cluster document (the cluster's shared state) to propose through
    /// Raft. `next` is nil if the command changes nothing.
    private typealias MemberCommandPlan = (answer: CommandAnswer, next: ClusterDocument?)

    /// Returns a message that says which temporary condition prevents a membership change now, or nil if a
    /// change can begin.
    func changesBlocked(_ document: ClusterDocument) -> String? {
        // The primary only has to be configured, and need not admit clients yet. Clients may be waiting for
        // synchronous standbys that only a membership change can provide.
        if !isConfigured {
            return CommandAnswer.notNow("the leader \(me) does not accept writes as primary yet")
        }
        if switchover.isRunning { return CommandAnswer.notNow("a switchover is under way") }
        return changeUnderWay(in: document, canPropose: raft.canPropose)
    }

    /// Returns a message if `document` shows that another change is in progress, and nil otherwise. These are
    /// the checks of `changesBlocked` that any member can make, not only the leader.
    private func changeUnderWay(in document: ClusterDocument, canPropose: Bool = true) -> String? {
        if document.switchover != nil { return CommandAnswer.notNow("a switchover is under way") }
        if let phase = document.upgrade?.phase, phase.isUndecided || phase.holdsClients {
            return CommandAnswer.notNow("an upgrade is under way")
        }
        if document.isChangingVoters || !canPropose {
            return CommandAnswer.notNow("another change of the cluster's configuration is still in progress")
        }
        return document.members.first(where: \.isLeaving).map {
            CommandAnswer.notNow("\($0.id) is being removed")
        }
    }

    func isDocumentChanging(_ document: ClusterDocument) -> Bool {
        document.isChangingVoters || !raft.canPropose
    }

    private mutating func handleRemoveMemberCommand(of member: MemberID, _ document: ClusterDocument)
        -> CommandAnswer
    {
        let (answer, next) = planRemoval(of: member, document, leader: me)
        guard let next else { return answer }
        record(
            .memberLeaving, .notice, "\(member) is being removed from the cluster at an operator's request")
        stepRaft(.propose(next))
        return answer
    }

    private mutating func handleDemoteVoterCommand(from member: MemberID, _ document: ClusterDocument)
        -> CommandAnswer
    {
        let (answer, next) = planDemotion(of: member, document, leader: me)
        guard let next else { return answer }
        record(.voteTaken, .notice, "\(member) is being made a non-voter at an operator's request")
        stepRaft(.propose(next))
        return answer
    }

    /// Predicts the leader's answer to `matriarch member remove`, from this node's copy of the cluster
    /// document and the status reports that this node has received.
    public func previewRemoval(of member: MemberID) -> MemberCommandPreview {
        preview { planRemoval(of: member, $0, leader: $1) }
    }

    /// Predicts the leader's answer to `matriarch member demote-voter`, from this node's copy of the cluster
    /// document and the status reports that this node has received.
    public func previewDemotion(of member: MemberID) -> MemberCommandPreview {
        preview { planDemotion(of: member, $0, leader: $1) }
    }

    private func preview(_ plan: (ClusterDocument, _ leader: MemberID) -> MemberCommandPlan)
        -> MemberCommandPreview
    {
        guard let document else { return MemberCommandPreview(answer: .tryAgain("no cluster yet")) }
        guard let leader = raft.leader, !raft.hasLeaderTimedOut else {
            return MemberCommandPreview(
                answer: .tryAgain("the cluster has no leader at the moment: see `matriarch status`"))
        }
        let (answer, next) = plan(document, leader)
        guard let next, let voters = voters(of: next, leader: leader) else {
            return MemberCommandPreview(answer: answer)
        }
        return MemberCommandPreview(
            answer: answer,
            endsFailover: document.canFailOver(with: document.voters.current)
                && !next.canFailOver(with: voters))
    }

    private func planRemoval(of member: MemberID, _ document: ClusterDocument, leader: MemberID)
        -> MemberCommandPlan
    {
        guard document.member(member) != nil else { return (document.refusal(ofStranger: member), nil) }
        if member == leader || member == document.primary?.member {
            return (
                .refused("\(member) is the primary: run `matriarch switchover` first, then remove it"), nil
            )
        }
        let next = document.revokingKey(of: member).changing(member) { $0.isLeaving = true }
        if let refusal = refusal(of: next, after: document, leader: leader) { return (refusal, nil) }
        var lines = votersText(next, leader: leader)
        lines.append(
            "the replication slot of \(member) on \(leader) will be dropped. \(member) will stop "
                + "replicating, and its connections will be refused")
        if next.revokedKeys != document.revokedKeys {
            lines.append("the certificate key of \(member) will be revoked")
        }
        return (CommandAnswer(verdict: .accepted, lines: lines, target: member), next)
    }

    private func planDemotion(of member: MemberID, _ document: ClusterDocument, leader: MemberID)
        -> MemberCommandPlan
    {
        guard let record = document.member(member) else { return (document.refusal(ofStranger: member), nil) }
        if member == leader || member == document.primary?.member {
            return (
                .refused("\(member) is the primary, which must vote: run `matriarch switchover` first"), nil
            )
        }
        if record.ballot == .never {
            let lines = ["\(member) is already a non-voter"]
            return (CommandAnswer(verdict: .accepted, lines: lines, target: member), nil)
        }
        let next = document.changing(member) { $0.ballot = .never }
        if let refusal = refusal(of: next, after: document, leader: leader) { return (refusal, nil) }
        let lines = votersText(next, leader: leader)
        return (CommandAnswer(verdict: .accepted, lines: lines, target: member), next)
    }

    private func refusal(
        of next: ClusterDocument, after document: ClusterDocument, leader: MemberID
    ) -> CommandAnswer? {
        if let reason = leader == me ? changesBlocked(document) : changeUnderWay(in: document) {
            return .tryAgain(reason)
        }
        return quorumLost(with: next, leader: leader).map { .refused($0) }
    }

    private mutating func handlePromoteVoterCommand(for member: MemberID, _ document: ClusterDocument)
        -> CommandAnswer
    {
        guard let record = document.member(member) else { return document.refusal(ofStranger: member) }
        if record.isProxy { return .refused("\(member) is a proxy: it never votes") }
        if record.isDelayed {
            return .refused("\(member) is a delayed standby: first remove its `delay` tag")
        }
        if document.voters.contains(member), record.ballot != .never {
            return CommandAnswer(verdict: .accepted, lines: ["\(member) is already a voter"], target: member)
        }
        if record.region != document.primaryRegion {
            return .refused(
                "\(member) is in region \(record.region): only members in the primary region "
                    + "\(document.primaryRegion) can vote")
        }
        if let reason = changesBlocked(document) { return .tryAgain(reason) }
        if document.voters.contains(member) {
            // An operator demoted this member earlier, but the member is still a voter, for example because
            // it is the primary. Cancelling the demotion is enough to let the member keep its vote.
            stepRaft(.propose(document.changing(member) { $0.ballot = .preferred }))
            return CommandAnswer(verdict: .accepted, lines: ["\(member) keeps its vote"], target: member)
        }
        if let refusal = refusalToVote(record) { return refusal }
        let next = document.changing(member) { $0.ballot = .preferred }
        guard let grown = voters(grownIn: next), grown.contains(member) else {
            let others = document.voters.current.filter { $0 != me }.map(\.name)
            if view.hasZones, document.isSpread(document.voters.current) {
                return .refused(
                    "the zone of \(member) would have too many voters: an outage of that zone would "
                        + "stop writes. "
                        + "First demote a voter in that zone with `matriarch member demote-voter NODE`")
            }
            return .refused(
                "the number of voters must be odd, but with \(member) there would be "
                    + "\(document.voters.current.count + 1). Either add one more member to the "
                    + "cluster, or free a vote for \(member). To free a vote, first demote "
                    + "\(others.joined(separator: " or ")) with `matriarch member demote-voter NODE`")
        }
        self.record(.voteGiven, .notice, "\(member) is being made a voter at an operator's request")
        stepRaft(.propose(next))
        let names = grown.map(\.name).joined(separator: ", ")
        return CommandAnswer(verdict: .accepted, lines: ["voters become \(names)"], target: member)
    }

    private mutating func handleReinitCommand(of member: MemberID, _ document: ClusterDocument)
        -> CommandAnswer
    {
        guard let record = document.member(member) else { return document.refusal(ofStranger: member) }
        if member == me || member == document.primary?.member, !view.followsSource {
            return .refused("\(member) is the primary: run `matriarch switchover` first")
        }
        if record.kind == .witness { return .refused("\(member) is a \(record.kindName): it holds no data") }
        if member == me, let refusal = refusalToCloneSource { return refusal }
        if member == document.upgrade?.reserve, let reason = document.unfinishedUpgrade {
            return .refused(reason)
        }
        guard let heard = member == me ? ownReport() : peers.report(of: member)?.report, isReachable(member)
        else {
            return .refused("\(member) is not reachable: start it first")
        }
        // A leader that is cloning a source which it may not follow waits for exactly this command.
        let acceptsNewSource = member == me && hasLeftSourceHistory
        if [.cloning, .rewinding, .joining].contains(heard.dataState), heard.state != .failed,
            !acceptsNewSource
        {
            return .refused("\(member) is already \(heard.dataState.rawValue)")
        }
        // Paused WAL replay blocks the command only while the member runs as a standby. If its Postgres is
        // not running, the operator could not resume replay to lift the refusal.
        if heard.role == .replica, let refusal = refusalToEndPause(of: [member]) { return refusal }
        if let reason = changesBlocked(document) { return .tryAgain(reason) }
        self.record(.reinit, .notice, "\(member) will be cloned again at an operator's request")
        var next = document.changing(member) { $0.copiesAsked += 1 }
        // The leader of this standby cluster is cloned again because its WAL history differs from that of the
        // external primary. The other members share the leader's old history. Incrementing the counter makes
        // each of them compare its WAL with its upstream's WAL.
        if acceptsNewSource { next.sourceReplacements += 1 }
        stepRaft(.propose(next))
        return CommandAnswer(
            verdict: .accepted,
            lines: ["\(member) will be cloned again; it can't be promoted until the clone is complete"],
            target: member)
    }

    /// Returns the answer that refuses to make `member` a voter, or nil if the member is fit to vote. A
    /// reachable member that has no valid data or is not streaming yet normally gets there without help, so
    /// the answer then says to retry.
    private func refusalToVote(_ member: Member) -> CommandAnswer? {
        let opening = "\(member.id) was not made a voter, because"
        if member.kind == .witness, isReachable(member.id) { return nil }
        guard isReachable(member.id), let heard = peers.report(of: member.id)?.report else {
            return .refused("\(opening) it is not reachable")
        }
        if heard.dataState != .valid {
            return .tryAgain("\(opening) it \(heard.dataState.condition)")
        }
        return heard.streaming ? nil : .tryAgain("\(opening) it is not streaming")
    }

    /// Returns a refusal message if a majority of the voters would be unreachable after the change to the
    /// document `next`. Returns nil if a majority stays reachable or the voters do not change.
    private func quorumLost(with next: ClusterDocument, leader: MemberID) -> String? {
        guard let voters = voters(of: next, leader: leader) else { return nil }
        let left = Voters(voters)
        if left.isMajority(isReachable) { return nil }
        let silent = voters.filter { !isReachable($0) }.map(\.name).joined(separator: ", ")
        let all = voters.map(\.name).joined(separator: ", ")
        return "after this change no majority of the voters (\(all)) would be reachable, because \(silent) "
            + "can't be reached. Bring the unreachable members back first"
    }

    private func votersText(_ next: ClusterDocument, leader: MemberID) -> [String] {
        guard let voters = voters(of: next, leader: leader) else { return [] }
        let names = voters.map(\.name).joined(separator: ", ")
        let warning =
            next.canFailOver(with: voters)
            ? [] : ["there will be no automatic failover after this change, because too few voters remain"]
        let change = voters.count == 1 ? "\(names) will be the only voter" : "voters become \(names)"
        return [change] + warning
    }
}

extension ClusterDocument {
    fileprivate var isChangingVoters: Bool { voters.isJoint || loan != nil }

    /// Returns whether automatic failover is possible with these voters: a majority must remain when the
    /// primary is lost, and another voter must be promotable.
    fileprivate func canFailOver(with voters: [MemberID]) -> Bool {
        voters.count >= 3 && voters.compactMap(member).count { !$0.neverLeads } >= 2
    }

    fileprivate func refusal(ofStranger name: MemberID) -> CommandAnswer {
        .refused("\(name) is not a member; the members are \(members.map(\.id.name).joined(separator: ", "))")
    }
}

extension CommandAnswer {
    /// Returns the message that refuses a change because of a temporary obstacle, and asks the operator to
    /// retry later.
    static func notNow(_ obstacle: String) -> String {
        "this change can't be made now, because \(obstacle). Try again later"
    }
}
