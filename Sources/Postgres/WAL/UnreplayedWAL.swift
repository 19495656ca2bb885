internal import Consensus
internal import Platform
internal import Supervision

/// Removes diverged WAL that a stopped standby has received but not yet replayed, so that a delayed or stuck
/// standby needs no rewind after a failover (docs/internals/rejoin.md: Delayed standbys).
struct UnreplayedWAL {
    let context: OperationContext
    let control: ControlData

    /// Saves and then removes the local WAL beyond each of `forks`, the positions at which the cluster's
    /// history left a timeline. Nothing is removed if replay has already passed the fork of the standby's
    /// current timeline.
    func cut(past forks: [WALPosition]) throws {
        guard control.wasRecovering, let own = forks.first(where: { $0.timeline == control.timeline }),
            control.position.lsn <= own.lsn
        else { return }
        for fork in forks where fork.timeline >= own.timeline { try cut(at: fork) }
    }

    private func cut(at fork: WALPosition) throws {
        let (wal, size) = (context.wal, control.segmentBytes)
        func path(_ number: UInt64) -> String {
            wal.path + "/" + WALNames.segment(LSN(number * size), timeline: fork.timeline, segmentBytes: size)
        }
        guard try PartialWALRecord(at: fork, in: wal, segmentBytes: size) != nil else { return }
        let first = fork.lsn.bytes / size
        var last = first
        // The page header of each following segment is checked, because a recycled segment has the name of a
        // later segment but holds only old WAL.
        while try wal.holds(
            before: WALPosition(timeline: fork.timeline, lsn: LSN((last + 1) * size + 1)), segmentBytes: size)
        {
            last += 1
        }
        let end = WALPosition(timeline: fork.timeline, lsn: LSN((last + 1) * size))
        let store = DivergedWAL(instance: context.instance, segmentBytes: size)
        context.note(try store.save(WALDivergence(fork: fork, end: end), of: MemberID("this standby")).note)
        // The segment that contains the fork is changed last, so that after an interruption the next call
        // still finds WAL beyond the fork and finishes the removal.
        for number in (first...last).dropFirst().reversed() { try Files.removeDurably(path(number)) }
        let offset = fork.lsn.bytes % size
        if offset == 0 { return try Files.removeDurably(path(first)) }
        try Files.overwrite(path(first), at: offset, with: [UInt8](repeating: 0, count: Int(size - offset)))
    }
}
