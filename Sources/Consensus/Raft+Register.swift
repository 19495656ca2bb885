// This file updates the *register*, which holds a member's accepted and committed versions of the replicated
// document. It also implements *offers*, the messages by which members exchange their newest entries while
// there is no leader (protocol: The register).

extension Raft {
    /// Adopts `term` if it is higher than this member's current term. The member then becomes a follower,
    /// whatever its role was.
    mutating func adoptIfHigher(_ term: Term) {
        if term > hard.term { adopt(term) }
    }

    mutating func adopt(_ term: Term) {
        let before = role
        let old = hard.term
        changeHard {
            $0.term = term
            $0.votedFor = nil
        }
        switch before {
        case .follower(let follower):
            role = .follower(Follower(campaignFrom: follower.campaignFrom))
        case .candidate:
            role = .follower(Follower(campaignFrom: now))
            campaign(notBefore: now + timings.rankStep, spreadOver: timings.electionSpread)
        case .leader:
            leaveLeaderRole(old, .higherTerm)
        }
    }

    /// Accepts `entry` from any member, provided that the entry is newer than this member's accepted entry
    /// and does not belong to a future term. Returns whether the entry was accepted.
    ///
    /// This is as safe as receiving a delayed append, because an entry counts toward a commit only when it is
    /// acknowledged to the leader of the entry's term.
    mutating func acceptIfNewer(_ entry: Entry<Document>) -> Bool {
        guard entry.version > register.accepted, entry.version.term <= hard.term else { return false }
        changeHard { $0.accepted = entry }
        return true
    }

    /// Handles the news that `version` is committed. If it is the version of this member's accepted entry,
    /// marks that entry as committed and reports it to the caller.
    mutating func learnCommit(_ version: Version) {
        guard version == register.accepted, version > register.committed, let accepted = hard.accepted
        else { return }
        changeHard { $0.committed = accepted }
        effects.append(.committed(accepted))
    }

    mutating func install(_ entry: Entry<Document>) {
        guard hard.accepted == nil else { return }
        adoptIfHigher(entry.version.term)
        changeHard {
            $0.accepted = entry
            $0.committed = entry
        }
        effects.append(.committed(entry))
        restartElectionClock()
    }

    /// The time at which this member next offers its accepted entry to the other members. It is nil if the
    /// register is empty or there are no other members.
    var offerAt: Instant? {
        guard register.lease != nil, !others.isEmpty else { return nil }
        let first = isBootWaiting && isSoleVoterWithLearners ? lastHeard : lastHeard + timings.promise
        guard let lastOffer else { return first }
        return max(first, lastOffer + timings.heartbeat)
    }

    mutating func fireOffer() {
        guard let offerAt, offerAt <= now, let accepted = hard.accepted else { return }
        lastOffer = now
        // A member must not send a message in a term that is not on its disk yet. The offer is retried after
        // one heartbeat interval.
        guard durable.term == hard.term else { return }
        offerRound += 1
        for member in offerRecipients(accepted.document.voters) {
            effects.append(
                .send(.offer(term: hard.term, accepted, committed: register.committed), to: member))
        }
    }

    /// The largest number of other members for which every member sends offers to every other. In a larger
    /// cluster, that many messages would delay the voters' election.
    static var fewMembers: Int { 8 }
    /// In a large cluster, a member receives only one out of this many offers, which is still three offers
    /// per lease.
    private static var offerTurns: Int { 3 }

    /// Returns the members that receive the current offer. In a small cluster these are all other members. In
    /// a large cluster, only the voters exchange offers at first. Offers from or to non-voters start one
    /// `timings.promise` later, by which time most elections have finished.
    private func offerRecipients(_ voters: Voters) -> [MemberID] {
        if others.count <= Self.fewMembers || isBootWaiting && isSoleVoterWithLearners { return others }
        let (isVoter, isLate) = (voters.contains(identity.member), now - lastHeard >= timings.promise * 2)
        return others.enumerated().filter { place, member in
            isVoter && voters.contains(member) || isLate && (place + offerRound) % Self.offerTurns == 0
        }.map(\.element)
    }

    mutating func receivedOffer(_ term: Term, _ entry: Entry<Document>, committed: Version) {
        adoptIfHigher(term)
        if case .candidate = role { return }  // A candidate's voters must not change during the count.
        _ = acceptIfNewer(entry)
        learnCommit(committed)
    }
}
