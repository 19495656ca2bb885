import Consensus

extension TimelineFork {
    /// Returns the cluster's record (`TimelineRecord`) of this timeline switch. The promotion happened before
    /// the cluster adopted the data, so the record gets epoch 0. An epoch is the Raft term of a promotion,
    /// and no leader has term 0.
    fileprivate func lineage(of member: MemberID) -> TimelineRecord {
        TimelineRecord(
            epoch: 0, timeline: child, parent: parent, switchLSN: lsn, member: member, status: .open)
    }
}

/// Records the timeline history of an adopted data directory in the cluster document, which is the cluster's
/// shared state (protocol: Adopted data). The history of an adopted standby can then be compared with the
/// cluster's history.
extension ClusterDocument {
    /// Initializes the cluster's list of timelines (`lineages`) with `timeline`, on which the cluster starts,
    /// and with the most recent of its ancestors.
    ///
    /// - Parameter forks: the timeline switches that led to `timeline`, oldest first.
    mutating func beginHistory(
        on timeline: Timeline, after forks: [TimelineFork], by member: MemberID, _ epoch: Term
    ) {
        let known = forks.last?.child == timeline ? forks.suffix(TimelineFork.mostRecorded) : []
        let root = known.first?.parent ?? timeline
        lineages = [TimelineRecord(epoch: 0, timeline: root, parent: nil, member: member, status: .open)]
        lineages += known.map { $0.lineage(of: member) }
        lineages[lineages.count - 1].epoch = epoch
        maximumTimeline = timeline
    }

    /// Returns the timeline switches in an adopted standby's history (`forks`) that are not in the cluster's
    /// history, or nil if there are none. A switch to a timeline number that the cluster also uses is
    /// included if its parent timeline or LSN differs.
    func branchesUnknown(among forks: [TimelineFork], of member: MemberID) -> [TimelineRecord]? {
        let oldest = activeLineages.last?.timeline ?? 0
        let unknown = forks.filter { fork in
            let known = lineage(fork.child)
            return fork.child > oldest && (known?.parent != fork.parent || known?.switchLSN != fork.lsn)
        }
        return unknown.isEmpty ? nil : unknown.map { $0.lineage(of: member) }
    }
}
