import Consensus

/// Where one timeline goes on from another, as a line of a history file says.
public struct TimelineFork: Hashable, Codable, Sendable {
    public var parent: Timeline
    public var child: Timeline
    public var lsn: LSN

    public init(parent: Timeline, child: Timeline, lsn: LSN) {
        (self.parent, self.child, self.lsn) = (parent, child, lsn)
    }

    /// A promotion from before the cluster has the epoch 0, which is no leader's term.
    fileprivate func lineage(of member: MemberID) -> Lineage {
        Lineage(epoch: 0, timeline: child, parent: parent, switchLSN: lsn, member: member, status: .open)
    }
}

/// Adopted data has a past. The document takes it over, so that an adopted standby can be placed in it
/// (protocol: Adopted data).
extension ClusterDocument {
    private static let mostAdoptedForks = 32

    /// Records the cluster's first lineage, after those that lead to it.
    ///
    /// - Parameter forks: the history of `timeline`, oldest first.
    mutating func beginHistory(
        on timeline: Timeline, after forks: [TimelineFork], by member: MemberID, _ epoch: Term
    ) {
        let known = forks.last?.child == timeline ? forks.suffix(Self.mostAdoptedForks) : []
        let root = known.first?.parent ?? timeline
        lineages = [Lineage(epoch: 0, timeline: root, parent: nil, member: member, status: .open)]
        lineages += known.map { $0.lineage(of: member) }
        lineages[lineages.count - 1].epoch = epoch
        maximumTimeline = timeline
    }

    /// Whether the cluster began on this lineage, and no member was promoted to it.
    func isFirst(_ lineage: Lineage) -> Bool { lineage.parent.flatMap(self.lineage)?.epoch ?? 0 == 0 }

    /// The promotions in an adopted standby's history that are not the cluster's, whatever their timelines'
    /// numbers are. Nil when there is none.
    func branchesUnknown(among forks: [TimelineFork], of member: MemberID) -> [Lineage]? {
        let oldest = activeLineages.last?.timeline ?? 0
        let unknown = forks.filter { fork in
            let known = lineage(fork.child)
            return fork.child > oldest && (known?.parent != fork.parent || known?.switchLSN != fork.lsn)
        }
        return unknown.isEmpty ? nil : unknown.map { $0.lineage(of: member) }
    }
}
