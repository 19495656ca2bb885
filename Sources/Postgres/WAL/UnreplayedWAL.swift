internal import Consensus
internal import Platform
internal import Supervision

/// WAL that a stopped standby has received and not replayed (docs/internals/rejoin.md: Delayed standbys).
struct UnreplayedWAL {
    let context: OperationContext
    let control: ControlData

    /// Saves and removes what lies past a fork of the history, unless replay has passed that fork.
    func cut(past forks: [Position]) throws {
        guard control.wasRecovering, let own = forks.first(where: { $0.timeline == control.timeline }),
            control.position.lsn <= own.lsn
        else { return }
        for fork in forks where fork.timeline >= own.timeline { try cut(at: fork) }
    }

    private func cut(at fork: Position) throws {
        let (wal, size) = (context.wal, control.segmentBytes)
        func path(_ number: UInt64) -> String {
            wal.path + "/" + WALNames.segment(LSN(number * size), timeline: fork.timeline, segmentBytes: size)
        }
        guard BegunRecord(at: fork, in: wal, segmentBytes: size) != nil else { return }
        let first = fork.lsn.bytes / size
        var last = first
        // A recycled segment has the name of a later one.
        while wal.holds(
            before: Position(timeline: fork.timeline, lsn: LSN((last + 1) * size + 1)), segmentBytes: size)
        {
            last += 1
        }
        let end = Position(timeline: fork.timeline, lsn: LSN((last + 1) * size))
        let store = DivergedWAL(instance: context.instance, segmentBytes: size)
        context.note(try store.save(Divergence(fork: fork, end: end), of: MemberID("this delayed standby")))
        // The fork's segment comes last, so that an interrupted cut is found again.
        for number in (first...last).dropFirst().reversed() { try Files.removeDurably(path(number)) }
        let offset = fork.lsn.bytes % size
        if offset == 0 { return try Files.removeDurably(path(first)) }
        try Files.overwrite(path(first), at: offset, with: [UInt8](repeating: 0, count: Int(size - offset)))
    }
}
