import Consensus

/// The rules for a switchover to a member that is not a voter (docs/internals/switchover.md: Switchover to a
/// member without a vote).
///
/// Only a voter can become the primary, so the target first replaces one of the voters. This is called a
/// *loan* of the vote. The previous voters are restored if the target does not become the primary.
extension Rule {
    static let lendVote = Rule(
        name: "lend-vote",
        why: "Only a voter can become the primary, so the switchover target is made a voter in place "
            + "of another member.",
        applies: { $0.isLoanWanted },
        action: { node in
            guard var document = node.document, let target = node.switchover.run?.target,
                let voters = node.voters(lendingTo: target, in: document)
            else { return .wait(nil) }
            let isMoving = document.wantedRegion != document.primaryRegion
            if isMoving, document.durability.isQuorum, !document.hasSyncSetMoved(to: target, from: node.me) {
                return .wait(
                    "the votes move to \(document.wantedRegion) once standbys there have become "
                        + "synchronous")
            }
            if let late = node.reconnectingMember {
                return .wait("the voters are changed for the switchover once \(late) streams from \(node.me)")
            }
            guard node.hasJustPromised(target), !isMoving || Voters(voters).isMajority(node.hasJustPromised)
            else {
                return .wait(
                    "\(target) is made a voter for the switchover once a fresh heartbeat shows that it "
                        + "is reachable")
            }
            document.loan = VoteLoan(
                target: target, before: document.voters.current,
                region: isMoving ? document.primaryRegion : nil)
            document.voters = Voters(document.voters.current, next: voters)
            return .propose(document, "voters become \(voters.map(\.name).joined(separator: ", "))")
        })

    static let returnVote = Rule(
        name: "return-vote",
        why: "The switchover target was made a voter. If it did not become the primary, the "
            + "previous voters are now restored.",
        applies: { node in
            guard node.writesAsPrimary, !node.switchover.isRunning, let document = node.document else {
                return false
            }
            return document.loan != nil && document.switchover == nil && !document.voters.isJoint
        },
        action: { node in
            guard var document = node.document, let target = document.loan?.target else { return .wait(nil) }
            if let voters = node.votersBeforeLoan {
                document.voters = Voters(document.voters.current, next: voters)
                return .propose(
                    document,
                    "\(target) was made a voter for a switchover but is not the primary, so the previous "
                        + "voters are restored")
            }
            document.loan = nil
            return .propose(document, "")
        })
}

extension Node {
    fileprivate var isLoanWanted: Bool {
        guard let run = switchover.run, !run.isClosed, let document else { return false }
        return !document.voters.isJoint && !document.voters.contains(run.target)
    }

    /// Whether `member` acknowledged a heartbeat that was sent within the last two heartbeat intervals plus
    /// one round trip.
    ///
    /// During and after the change of voters, the leader's lease may depend on this member alone. So the
    /// allowance for the round trip is capped at what the lease permits: over a slower link no member could
    /// keep a lease or win an election.
    fileprivate func hasJustPromised(_ member: MemberID) -> Bool {
        guard let sent = raft.promised(by: member) else { return false }
        let roundTrip = min(raft.roundTrip(to: member) ?? .zero, raft.timings.roundTripBudget)
        return now - sent <= raft.timings.heartbeat * 2 + roundTrip
    }

    /// Returns the voters after `target` has replaced one of them, or nil if `target` is already a voter.
    ///
    /// The voter to replace is chosen in this order: an unreachable voter, a voter in the target's zone, a
    /// witness, a member that may never be the primary, and finally the last by name. This leader gives up
    /// its own vote only if it is the sole voter. If the target is in another region, all votes move to that
    /// region.
    func voters(lendingTo target: MemberID, in document: ClusterDocument) -> [MemberID]? {
        let current = document.voters.current
        guard !current.contains(target) else { return nil }
        if document.member(target)?.region != document.primaryRegion {
            return votersAfterMove(around: target, in: document)
        }
        func dispensability(_ id: MemberID) -> (Int, Int, Int, MemberID) {
            let (member, zone) = (document.member(id), document.member(target)?.zone)
            return (isReachable(id) ? 0 : 1, member?.zone == zone ? 1 : 0, member?.voterRank ?? 0, id)
        }
        let giver = current.filter { $0 != me }.max { dispensability($0) < dispensability($1) } ?? me
        return (current.filter { $0 != giver } + [target]).sorted()
    }

    /// Returns the lines in which a switchover's dry run describes the change of voters. The list is empty if
    /// `target` is already a voter.
    func loanSteps(_ target: MemberID, _ document: ClusterDocument) -> [String] {
        guard let voters = voters(lendingTo: target, in: document) else { return [] }
        let givers = document.voters.current.filter { !voters.contains($0) }.map(\.name)
        let line =
            "\(target) becomes a voter in place of \(givers.joined(separator: ", ")), because "
            + "only a voter can be primary"
        guard !Voters(voters).isMajority({ $0 != target }) else { return [line] }
        return [
            line,
            "keep \(target) running and reachable until it is primary. If \(target) fails during "
                + "the switchover, too few voters are left to elect any primary",
        ]
    }

    /// The voters to restore in order to undo the loan of a vote, or nil if the voters stay as they are. The
    /// loan is undone only if a majority of the previous voters is reachable, because the leader would
    /// otherwise lose its quorum.
    fileprivate var votersBeforeLoan: [MemberID]? {
        guard let document, let loan = document.loan, !document.isLoanKept,
            document.voters.current != loan.before, Voters(loan.before).isMajority(isReachable)
        else { return nil }
        return loan.before
    }

    /// Whether this primary delays its shutdown until a lent vote has been returned, after the switchover for
    /// that shutdown failed. If this member stopped without its vote, it could not become the leader when it
    /// restarts alone. The delay is limited to twice the switchover timeout.
    var delaysStopForLentVote: Bool {
        guard let stoppingSince = requests.stoppingSince, writesAsPrimary, document?.loan != nil else {
            return false
        }
        return now - max(stoppingSince, switchover.abandonedAt ?? stoppingSince) < Timings.switchoverTimeout
            * 2
    }
}
