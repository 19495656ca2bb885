import Consensus

/// How long writes are expected to stop (docs/internals/replay.md: The expected time).
extension Node {
    /// The election, the freeze and the promotion of a member that has nothing to replay.
    private static let takeoverTime = Duration.milliseconds(300)
    /// The shutdown of an idle Postgres, and what each session adds to it.
    private static let (stopTime, sessionTime) = (Duration.milliseconds(150), Duration.milliseconds(5))

    func downtime(until successor: MemberID, without lost: [MemberID]) -> Duration {
        // Replay goes on while the lease runs out.
        firstCommit(
            of: successor, promotedAfter: max(raft.timings.promise, replayTime(of: successor)), without: lost)
    }

    func downtime(switchingTo target: MemberID) -> Duration {
        let stop = Node.stopTime + Node.sessionTime * (health.report?.sessions ?? 0)
        return firstCommit(of: target, promotedAfter: max(stop, replayTime(of: target)), without: [])
    }

    /// A standby acknowledges the successor's commits only when it has replayed its own backlog.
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
