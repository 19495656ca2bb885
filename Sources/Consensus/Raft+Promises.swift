// This file decides which candidates this member may support, and when (protocol: Promises).
//
// A *promise* is a member's commitment to a leader not to help elect another leader before a given time.
// Promises are stored in tmpfs, so a reboot loses them. A rebooted member therefore does not vote until any
// lost promise must have expired. That delay is called the *boot wait*.

extension Raft {
    /// Sets the boot wait and the time of the first campaign when the agent starts (protocol: Promises,
    /// "After a start").
    mutating func startWaits(remembersBoot: Bool) {
        if let promise, promise.term > hard.term {
            // The promise's term reached tmpfs but not the disk. This member cannot have sent a vote in that
            // term, because votes wait for the disk, so it can adopt the term. However, a term of another
            // generation (see `Generation`) may be adopted only together with a document of that generation.
            // In that case the promise stays in force under the term on disk.
            if Generation(of: promise.term) == generation {
                adopt(promise.term)
            } else {
                self.promise?.term = hard.term
            }
        }
        if !remembersBoot && mayHavePromised || isSoleVoterWithLearners {
            bootWaitEnd = now + Timings.promise(of: register.longestLease)
        }
        restartElectionClock()
    }

    /// Ends the boot wait early, after a roll call of the other members has proved that no lease is held. The
    /// first campaign is delayed briefly, so that the other members can finish their own roll calls.
    mutating func endBootWait() {
        guard isBootWaiting, promise == nil, !isSoleVoterWithLearners else { return }
        bootWaitEnd = now
        campaign(notBefore: now + timings.rankStep / 4, spreadOver: timings.rankStep / 2)
    }

    /// Whether an earlier run of this agent may have given a promise that is now forgotten.
    ///
    /// A member writes the leader's term to disk before it answers with a promise, so a member whose term is
    /// 0 has promised nothing. A member that is the primary, and the only voter in both the accepted and the
    /// committed document, has given promises only to itself.
    private var mayHavePromised: Bool {
        guard hard.term > 0 else { return false }
        guard let accepted = hard.accepted?.document, let committed = hard.committed?.document else {
            return true
        }
        let alone = [identity.member]
        let wasAlone =
            accepted.voters.all == alone && committed.voters.all == alone
            && committed.primaryMember == identity.member
        return !wasAlone
    }

    /// Whether this member is the only voter in a cluster that has other members. It needs no other member's
    /// vote, so an election would not reveal that it started from an outdated state, such as a restored
    /// snapshot. It therefore waits after each start, and meanwhile sends its document to the other members
    /// so that they can object.
    var isSoleVoterWithLearners: Bool { isSoleVoter && !others.isEmpty }

    /// Schedules this member's first campaign, measured from now, as if the agent had just started.
    mutating func restartElectionClock() {
        if isSoleVoter || mayStartAtOnce {
            campaign(notBefore: now, spreadOver: isSoleVoter ? .zero : timings.electionSpread)
        } else if let promise, isOwn(promise) {
            // This member was the last leader. The promises that the other members gave to it do not stop
            // them from re-electing it, so it need not wait.
            campaign(notBefore: now, spreadOver: timings.rankStep)
        } else if let promise {
            campaign(notBefore: max(now, promise.until), spreadOver: timings.rankStep)
        } else {
            campaign(notBefore: now + timings.promise, spreadOver: timings.electionSpread)
        }
    }

    /// Whether the cluster's first document has just been installed. The cluster has then never had a leader,
    /// so there is no lease to wait for.
    private var mayStartAtOnce: Bool {
        hard.term == 0 && register.lease != nil && register.accepted.term == 0
    }

    private func isOwn(_ promise: Promise) -> Bool {
        promise.leader == identity.member && promise.instance == identity.instance
    }

    /// Returns the time at which a promise given now expires. The promise outlasts the longest lease that a
    /// leader could base on it: `lease`, or the lease of the accepted or the committed document.
    func promiseEnd(for lease: Duration) -> Instant {
        now + Timings.promise(of: max(lease, register.longestLease))
    }

    /// Gives a promise to `leader` for the current term. Emits the effect that stores the promise, which must
    /// precede any message that depends on the promise.
    mutating func givePromise(to leader: Sender, lease: Duration) {
        var given = Promise(
            leader: leader.member, instance: leader.instance, term: hard.term, until: promiseEnd(for: lease))
        if let promise, promise.leader == given.leader, promise.instance == given.instance {
            given.until = max(given.until, promise.until)
        }
        promise = given
        effects.append(.storePromise(given))
    }

    /// Returns the time until which this member's promise forbids it to support `candidate`, or nil if the
    /// member is free to do so.
    ///
    /// A promise does not block the member and instance that received it, provided that this candidate asks
    /// for a later term, because it may have released (given up) the promised term. A promise also stops
    /// blocking any candidate once its term is known to be released.
    func promiseEnd(against candidate: Sender, asking term: Term, released: Term) -> Instant? {
        guard let promise, promise.until > now else { return nil }
        let isItsOwn = promise.leader == candidate.member && promise.instance == candidate.instance
        if isItsOwn, term > promise.term { return nil }
        if promise.term <= max(released, releasedTerm) { return nil }
        return promise.until
    }

    mutating func guardChanged(_ standing: GuardArmingState) {
        self.standing = standing
        if standing == .disarmed { resumeFrom = nil }
    }

    var isGuardArmed: Bool {
        if case .armed = standing { true } else { false }
    }
}
