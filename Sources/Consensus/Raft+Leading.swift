// This file implements the Raft leader: it sends appends, extends its lease and commits entries (protocol:
// Leases; The register).
//
// A *round* is one broadcast of appends. A member that answers a round *promises* not to help elect another
// leader for at least the round's lease duration. The *register* holds a member's accepted and committed
// versions of the replicated document.

extension Raft {
    mutating func becomeLeader() {
        guard let accepted = hard.accepted else { return }
        resumeFrom = nil
        role = .leader(Leader(quorumCheckStart: now, nextRound: now))
        effects.append(.becameLeader(hard.term))
        // A leader commits only entries of its own term, because an older entry can still be overruled even
        // if a majority has stored it. So the new leader proposes its accepted document again in the new
        // term.
        put(accepted.document)
    }

    /// Accepts `document` as a new entry of the current term, and sends the entry to all other members.
    private mutating func put(_ document: Document) {
        let version = Version(term: hard.term, index: register.accepted.index + 1)
        withdrawAnnouncement()
        changeHard { $0.accepted = Entry(version: version, document: document) }
        guard case .leader(var leader) = role else { return }
        leader.peers = others.map { member in
            // If a member has a new instance (a new state directory), its record starts empty, because the
            // new instance has stored and promised nothing yet.
            let instance = register.instance(of: member)
            return leader.peers.first { $0.member == member && $0.instance == instance }
                ?? Peer(member: member, instance: instance)
        }
        role = .leader(leader)
        startRound()
    }

    /// The lease duration that the leader uses, or nil if this member is not the leader. While the duration
    /// is being changed, the leader uses the shorter of the old and new values (protocol: Leases, "Changing
    /// the lease").
    var actingLease: Duration? {
        guard let leader = leaderState, var lease = register.lease else { return nil }
        if let committed = register.committedLease { lease = min(lease, committed) }
        if let announcement = leader.announcement { lease = min(lease, announcement.lease) }
        return lease
    }

    /// Sends a new round of appends to the other members, and renews the leader's own promise.
    ///
    /// - Parameter isHeartbeat: Whether the round is only a periodic heartbeat, with no new entry or commit.
    ///   Most such rounds skip the up-to-date members that have no vote, which may be far away.
    mutating func startRound(isHeartbeat: Bool = false) {
        guard case .leader(var leader) = role else { return }
        let round = AppendRound(
            sequence: leader.newestSequence + 1, sentAt: now, lease: timings.lease)
        leader.remember(round)
        // After the lease duration was increased, keep the faster heartbeat of the shorter lease until a
        // majority has acknowledged the longer one.
        leader.nextRound = now + min(timings.heartbeat, heldTimings.heartbeat)
        lastHeard = now
        givePromise(to: identity, lease: round.lease)
        leader.coverOwnRound(durable)
        for peer in leader.peers {
            let holdsNewest = peer.stored == register.accepted
            if isHeartbeat, holdsNewest, !round.sequence.isMultiple(of: Leader.learnerRounds),
                register.voters?.contains(peer.member) == false
            {
                continue
            }
            let append = Append(
                term: hard.term, sequence: round.sequence, version: register.accepted,
                entry: holdsNewest ? nil : hard.accepted, committed: register.committed, lease: round.lease)
            effects.append(.send(.append(append), to: peer.member))
        }
        role = .leader(leader)
        extendLease()
    }

    mutating func received(_ answer: AppendAnswer, from sender: Sender) {
        adoptIfHigher(answer.term)
        guard case .leader(var leader) = role, answer.term == hard.term, isOnRecord(sender),
            let place = leader.place(of: sender.member), answer.sequence >= leader.peers[place].answered
        else { return }
        // Within one round, the stored version can only grow, so the highest answer counts. An answer to a
        // newer round may lower the version, because the member's disk may have been restored to an older
        // state.
        let isNewRound = answer.sequence > leader.peers[place].answered
        leader.peers[place].answered = answer.sequence
        leader.peers[place].stored =
            isNewRound ? answer.stored : max(answer.stored, leader.peers[place].stored ?? .none)
        if isNewRound, let round = leader.round(answer.sequence) {
            let newest = now - round.sentAt
            leader.peers[place].roundTrip =
                leader.peers[place].roundTrip.map { min(newest, $0 * 9 / 8) } ?? newest
        }
        if answer.coversLease, let round = leader.round(answer.sequence) {
            leader.peers[place].promised = round
        }
        role = .leader(leader)
        extendLease()
        commitWhatMajorityHolds()
    }

    /// Extends the lease as far as the promises of a majority allow. The lease is measured from the time at
    /// which the newest round that a majority acknowledged was *sent*, so that it expires before those
    /// promises do. The end of the lease never moves back.
    mutating func extendLease() {
        guard case .leader(var leader) = role, let voters = register.voters else { return }
        func promised(_ member: MemberID) -> AppendRound? {
            if member == identity.member { return leader.ownRound }
            return leader.place(of: member).flatMap { leader.peers[$0].promised }
        }
        guard let sentAt = voters.reachedByMajority({ promised($0)?.sentAt }),
            let end = voters.reachedByMajority({ promised($0)?.leaseEnd })
        else { return }
        let isFurther = leader.leaseEnd.map { end > $0 } ?? true
        let isNewer = leader.leaseSentAt.map { sentAt > $0 } ?? true
        guard isFurther || isNewer else { return }
        leader.leaseSentAt = max(sentAt, leader.leaseSentAt ?? sentAt)
        leader.leaseEnd = max(end, leader.leaseEnd ?? end)
        role = .leader(leader)
        effects.append(.leaseExtended(sentAt: sentAt))
    }

    /// Commits the newest entry once a majority of the voters has it on disk. The leader's own copy also
    /// counts only when it is on disk.
    mutating func commitWhatMajorityHolds() {
        guard let leader = leaderState, let voters = register.voters,
            register.accepted > register.committed, register.accepted.term == hard.term
        else { return }
        func holds(_ member: MemberID) -> Bool {
            if member == identity.member { return durable.accepted >= register.accepted }
            return leader.place(of: member).map { leader.peers[$0].stored == register.accepted } ?? false
        }
        guard voters.isMajority(holds) else { return }
        learnCommit(register.accepted)
        startRound()
        // A leader that has committed its own removal from the cluster steps down. The other members learn of
        // the commit from the round that was just sent.
        if register.instance(of: identity.member) == nil { stepDown(.notAVoter) }
    }

    mutating func fireLeader(_ leader: Leader) {
        if quorumDeadline(leader) <= now { return stepDown(.lostMajority) }
        if let announcement = leader.announcement, announcement.proposeAt <= now, let announced {
            return put(announced)
        }
        if leader.nextRound <= now { startRound(isHeartbeat: true) }
    }

    func leaderWake(_ leader: Leader) -> Instant {
        min(leader.nextRound, quorumDeadline(leader), leader.announcement?.proposeAt ?? .never)
    }

    /// Returns the time at which the leader steps down unless a majority answers, which is one lease after
    /// the last acknowledged round. A leader that can send but not receive would otherwise block elections,
    /// because members that hear a leader elect no other.
    private func quorumDeadline(_ leader: Leader) -> Instant {
        max(leader.leaseSentAt ?? leader.quorumCheckStart, leader.quorumCheckStart) + timings.lease
    }

    mutating func stepDown(_ reason: StepDownReason) {
        if isLeader { leaveLeaderRole(hard.term, reason) }
    }

    /// Turns the leader into a follower, and schedules its next campaign.
    ///
    /// A leader that lost its majority campaigns again soon, because the promises that the other members gave
    /// to it do not stop them from re-electing it. After any other reason, it waits so that the other members
    /// can campaign first.
    mutating func leaveLeaderRole(_ term: Term, _ reason: StepDownReason) {
        withdrawAnnouncement()
        role = .follower(Follower(campaignFrom: now))
        refreshTimings()
        lastHeard = now
        switch reason {
        case .lostMajority: campaign(notBefore: now, spreadOver: timings.electionSpread)
        case .higherTerm, .released, .asked, .notAVoter:
            campaign(notBefore: now + timings.promise, spreadOver: timings.rankStep)
        }
        effects.append(.steppedDown(term, reason))
    }
}

extension Raft {
    /// The sequence number of the last round that this leader sent, or nil if this member is not the leader.
    public var newestRound: UInt64? { leaderState?.newestSequence }

    /// Whether `member` has answered this leader's round with the sequence number `round`, or a later round.
    public func hasHeard(_ member: MemberID, _ round: UInt64) -> Bool {
        guard let leader = leaderState, let place = leader.place(of: member) else { return false }
        return leader.peers[place].answered >= round
    }

    /// Returns the time at which this leader sent the newest round that `member` answered with a promise.
    /// Returns nil if there is no such round, or if this member is not the leader.
    public func promised(by member: MemberID) -> Instant? {
        leaderState.flatMap { leader in
            leader.place(of: member).flatMap { leader.peers[$0].promised?.sentAt }
        }
    }

    /// Returns the round-trip time to `member`, which can include a wait for that member's disk. Returns nil
    /// if no time has been measured, or if this member is not the leader.
    public func roundTrip(to member: MemberID) -> Duration? {
        leaderState.flatMap { leader in leader.place(of: member).flatMap { leader.peers[$0].roundTrip } }
    }

    /// Whether `member` is known to have the leader's newest entry on disk. `member` may be the leader
    /// itself.
    public func holdsNewest(_ member: MemberID) -> Bool {
        guard let leader = leaderState else { return false }
        if member == identity.member { return durable.accepted == register.accepted }
        return leader.place(of: member).map { leader.peers[$0].stored == register.accepted } ?? false
    }
}

/// The reason why a member refuses to propose a new document (protocol: The register; Voter changes).
public enum ProposalRefusal: String, Hashable, Sendable {
    case notLeader, noOwnCommit, inFlight, illegalVoterStep
}

extension Raft {
    /// Returns the reason why `.propose(document)` would be ignored now, or nil if the proposal would be
    /// accepted.
    public func refusal(to document: Document) -> ProposalRefusal? {
        guard isLeader, let voters = register.voters else { return .notLeader }
        guard hasOwnCommit else { return .noOwnCommit }
        guard register.accepted == register.committed else { return .inFlight }
        return voters.mayBecome(document.voters) ? nil : .illegalVoterStep
    }

    mutating func propose(_ document: Document) {
        guard refusal(to: document) == nil, case .leader(var leader) = role, let lease = register.lease
        else { return }
        guard document.lease < lease else { return put(document) }
        var announcement = PendingLeaseReduction(
            lease: document.lease, proposeAt: now + Timings.promise(of: lease))
        if let known = leader.announcement, known.lease == announcement.lease { announcement = known }
        leader.announcement = announcement
        leader.quorumCheckStart = now
        role = .leader(leader)
        announced = document
        refreshTimings()
        startRound()
    }

    private mutating func withdrawAnnouncement() {
        announced = nil
        guard case .leader(var leader) = role else { return }
        leader.announcement = nil
        role = .leader(leader)
    }
}
