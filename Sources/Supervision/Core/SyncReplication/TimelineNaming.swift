internal import Config
public import Consensus

/// Records that the standbys' synchronous names include the primary's timeline (docs/internals/durability.md:
/// Whose acknowledgements count).
///
/// Only a standby's agent changes its name, after it has checked the standby's WAL against the new timeline.
/// So a Postgres that follows a promotion while its agent is down acknowledges nothing that counts.
struct TimelineNaming: Hashable, Codable, Sendable {
    /// The epoch of the primary that expects these names. A primary of release 0.6 does not update it, which
    /// makes all standbys return to the names that such a primary expects.
    var epoch: Term
    /// The members whose agents are of release 0.6, and so never put a timeline into their names.
    var exempt: [MemberID]
}

extension ClusterDocument {
    /// The naming that the primary on record expects; nil if it expects names without a timeline.
    var namingInForce: TimelineNaming? { timelineNaming?.epoch == primary?.epoch ? timelineNaming : nil }

    /// Returns the `application_name` under which the acknowledgements of `member` count.
    public func synchronousName(of member: Member) -> String {
        guard let primary, namingInForce?.exempt.contains(member.id) == false else { return member.copyName }
        return "\(member.copyName):\(primary.timeline)"
    }

    public func synchronousName(of member: MemberID) -> String? { self.member(member).map(synchronousName) }
}

extension Rule {
    static let exemptFromNaming = Rule(
        name: "exempt-from-naming",
        why:
            "The primary must expect a standby of release 0.6 under a name without the timeline.",
        applies: { $0.writesAsPrimary && $0.raft.canPropose && !$0.newlyExempt.isEmpty },
        action: { node in
            guard var document = node.document else { return .wait(nil) }
            document.timelineNaming?.exempt += node.newlyExempt
            return .propose(document, "")
        })
}

extension Node {
    /// The reachable data members whose agents are of release 0.6.
    var membersOfLastRelease: [MemberID] {
        peers.reports.filter { heard in
            heard.report.agentVersion != settings.agentVersion && isReachable(heard.member)
                && MatriarchVersion.precedes(heard.report.agentVersion, "0.7")
                && document?.member(heard.member)?.kind == .data
        }.map(\.member)
    }

    fileprivate var newlyExempt: [MemberID] {
        guard let naming = document?.namingInForce else { return [] }
        return membersOfLastRelease.filter { !naming.exempt.contains($0) }
    }
}
