import Consensus

/// The rule by which the leader automatically removes dead members. A member is dead when it has been
/// unreachable for as long as the setting `dead_member_removal` specifies.
extension Rule {
    static let removeDead = Rule(
        name: "remove-dead",
        why: "Members that were unreachable for longer than dead_member_removal are removed.",
        applies: { $0.maintainsCluster && $0.nextDead != nil },
        action: { node in
            guard let document = node.document, let dead = node.nextDead else { return .wait(nil) }
            let leaving = document.changing(dead) { $0.isLeaving = true }
            return .featureStep { $0.beginRemoval(ofDead: dead, leaving) }
        })
}

extension Node {
    /// The minimum number of reachable, promotable voters that must remain after a dead voter is removed
    /// automatically. With fewer, no failover would be possible.
    private static let fewestAbleToLead = 2

    /// The next member to remove automatically: one that has been unreachable for `dead_member_removal`, and
    /// that the remaining voters can safely do without. Nil if there is no such member, or while the cluster
    /// is paused or another change is in progress.
    fileprivate var nextDead: MemberID? {
        guard settings.deadMemberRemoval != nil, isClusterSettled, !isPaused, let document,
            !document.members.contains(where: \.isLeaving)
        else { return nil }
        return deadMembers.first { reasonToKeep($0, document) == nil }
    }

    /// The members from which this leader has received no message for `dead_member_removal`. The time counts
    /// from the start of this leadership or from the member's admission at the earliest. A leader that was
    /// just elected, or was suspended, has not been listening, and could otherwise remove a healthy member.
    private var deadMembers: [MemberID] {
        guard let limit = settings.deadMemberRemoval, let leadership, let document else { return [] }
        return document.members.map(\.id).filter { member in
            guard member != me, !isReachable(member), let since = leadership.roll.listensSince(member) else {
                return false
            }
            return now - max(peers.report(of: member)?.at ?? since, since) >= limit
        }
    }

    /// Returns the reason why a dead member must not be removed, or nil if the member can be removed. A
    /// non-voter can always be removed.
    private func reasonToKeep(_ member: MemberID, _ document: ClusterDocument) -> String? {
        guard document.voters.contains(member) else { return nil }
        let next = document.changing(member) { $0.isLeaving = true }
        let left = voters(of: next) ?? []
        let heard = left.filter(isReachable)
        guard heard.count > left.count / 2 + 1 else {
            return "the remaining voters would lose their majority if one more failed"
        }
        let able = heard.compactMap(next.member).count { !$0.neverLeads }
        return able < Node.fewestAbleToLead
            ? "no failover would be possible, because fewer than two remaining voters are reachable and "
                + "promotable" : nil
    }

    /// Records a warning event for each newly dead member that can't be removed, with the reason. The warning
    /// is not repeated while the member stays dead and this leader's term lasts.
    mutating func reportKeptDeadMembers() {
        guard settings.deadMemberRemoval != nil, maintainsCluster, let document else { return }
        let dead = deadMembers
        for member in leadership?.roll.foundDead(dead) ?? [] {
            guard let why = reasonToKeep(member, document) else { continue }
            record(.deadMemberKept, .warning, "\(deadText(member)) but is not removed: \(why)")
        }
    }

    private func deadText(_ member: MemberID) -> String {
        let seconds = (settings.deadMemberRemoval?.milliseconds ?? 0) / 1000
        let hours = seconds / 3600
        let length = hours > 1 ? "\(hours) h" : "\(seconds) s"
        return "\(member) has been unreachable for \(length) (dead_member_removal)"
    }

    fileprivate mutating func beginRemoval(ofDead member: MemberID, _ document: ClusterDocument) -> Bool {
        record(.memberLeaving, .warning, "\(deadText(member)): removing it from the cluster")
        return propose(document, "")
    }
}
