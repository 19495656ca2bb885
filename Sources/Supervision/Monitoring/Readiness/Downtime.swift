import Consensus

/// Estimates how long clients can't write during a failover or a switchover (docs/internals/replay.md: The
/// expected time).
extension Node {
    /// The expected time for the election, for stopping replication on the standbys, and for promoting a
    /// member that has no WAL left to replay.
    private static let takeoverTime = Duration.milliseconds(300)
    /// The expected time to shut down an idle Postgres (`stopTime`), and the time that each client session
    /// adds to the shutdown (`sessionTime`).
    private static let (stopTime, sessionTime) = (Duration.milliseconds(150), Duration.milliseconds(5))

    /// Returns the expected write downtime of a failover to `successor` after the members in `lost` have
    /// failed.
    func downtime(until successor: MemberID, without lost: [MemberID]) -> Duration {
        // The successor replays WAL while the old primary's lease expires, so only the longer of the two
        // times counts.
        firstCommit(
            of: successor, promotedAfter: max(raft.timings.promise, replayTime(of: successor)), without: lost)
    }

    func downtime(switchingTo target: MemberID) -> Duration {
        let stop = Node.stopTime + Node.sessionTime * (health.report?.sessions ?? 0)
        return firstCommit(of: target, promotedAfter: max(stop, replayTime(of: target)), without: [])
    }

    /// Returns the expected time until `successor` completes its first commit, if its takeover starts after
    /// `delay`. With synchronous replication this includes the replay time of the standbys, because a standby
    /// acknowledges the new primary's commits only after it has replayed its own backlog.
    private func firstCommit(of successor: MemberID, promotedAfter delay: Duration, without lost: [MemberID])
        -> Duration
    {
        let promoted = delay + Node.takeoverTime
        guard let document, document.durability.isQuorum else { return promoted }
        let followers = document.durability.target.members.filter {
            $0 != successor && !lost.contains($0) && ($0 == me || isReachable($0))
        }.map(replayTime).sorted()
        func wait(for count: Int) -> Duration { followers.prefix(count).last ?? .zero }
        let wanted = min(wait(for: document.durability.target.acknowledgements), promoted + settings.syncDrop)
        return max(promoted, wanted, wait(for: document.leastAcknowledgements))
    }
}
