internal import Consensus
internal import Platform
internal import Supervision

/// Saves a copy of a member's diverged WAL for the operator. Diverged WAL is WAL that the member wrote or
/// received after the fork, the point where its history separated from the cluster's. A rewind or a clone
/// would destroy the only record of those writes.
struct DivergedWAL {
    let instance: PostgresInstance
    let segmentBytes: UInt64

    /// The maximum number of saved WAL ranges. When it is exceeded, the oldest range is removed.
    static let limitCount = 8
    /// The disk space, in bytes, that must stay free after the copy. With less space the WAL is not saved.
    private static let spareBytes: UInt64 = 512 << 20

    var directory: String { instance.divergedDirectory }

    /// Copies the diverged WAL into a directory of its own, with a `NOTE` file that describes it. The same
    /// range is saved only once.
    ///
    /// - Returns: a message that tells the operator where the WAL was saved, or why it was not saved.
    ///   `isSaved` is false if the WAL may hold writes and was not saved.
    func save(_ divergence: WALDivergence, of member: MemberID) throws -> (note: String, isSaved: Bool) {
        let names = try segments(of: divergence)
        guard !names.isEmpty else {
            let note =
                "the diverged WAL from \(divergence.fork.lsn) to \(divergence.end) was not saved, "
                + "because its files are no longer in pg_wal"
            return (note, false)
        }
        let target = "\(directory)/\(Self.name(divergence))"
        if try Files.isPresent(target) {
            return ("the diverged WAL has already been saved in \(target)", true)
        }
        if changesNoData(divergence, in: names) {
            return (
                "the diverged WAL of \(member) contained no data changes, so that WAL was not saved", true
            )
        }
        let kept = Array(names.prefix(Int(WALDivergence.keptBytes / segmentBytes)))
        let bytes = UInt64(kept.count) * segmentBytes
        if try Files.freeBytes(at: Files.directory(of: instance.dataDirectory)) < bytes + Self.spareBytes {
            let note =
                "there is not enough disk space to save the \(bytes.byteSize) of diverged WAL (from "
                + "\(divergence.fork.lsn) to \(divergence.end)). The agent continues without saving it"
            return (note, false)
        }
        try Files.makeDirectory(directory)
        let unfinished = target + ".unfinished"
        try Files.removeTree(unfinished)
        try Files.makeDirectory(unfinished)
        let wal = WALDirectory(instance.dataDirectory)
        let histories = try wal.historyTimelines().filter { $0 <= divergence.end.timeline }
            .map(WALNames.history)
        for name in kept + histories {
            try Files.copyDurably("\(wal.path)/\(name)", to: "\(unfinished)/\(name)")
        }
        let note = Self.note(
            divergence, of: member, in: instance.clusterName, kept, outOf: names.count, bytes)
        try Files.replaceDurably(unfinished + "/NOTE", Array(note.utf8), mode: 0o644)
        try Files.renameDurably(unfinished, to: target)
        try removeOldest(besides: Self.name(divergence))
        return ("\(bytes.byteSize) of diverged WAL are kept in \(target)", true)
    }

    /// Whether pg_waldump can read all of the diverged WAL, and finds only checkpoints, pruning and the
    /// agent's test writes in it. An idle primary leaves such WAL if it is shut down after its standbys.
    private func changesNoData(_ divergence: WALDivergence, in names: [String]) -> Bool {
        guard divergence.fork.timeline == divergence.end.timeline, names.count <= 3, let first = names.first,
            let last = names.last
        else { return false }
        let arguments = [
            "--path", instance.data("pg_wal"), "--start", "\(divergence.fork.lsn)", "--end",
            "\(divergence.end.lsn)", first, last,
        ]
        var (testWrites, isHarmless) = (Set<Substring>(), true)
        let error = try? instance.dumpWAL(arguments, until: .after(.seconds(5)), isWanted: { isHarmless }) {
            line in
            guard isHarmless, line.hasPrefix("rmgr:") else { return }
            guard
                let (_, manager, xid, what) = line.firstMatch(
                    of: #/^rmgr: (\w+).*? tx: +(\d+),.*? desc: (.*)/#)?.output
            else { return isHarmless = false }
            if what.hasPrefix("MESSAGE transactional, prefix \"matriarch\"") {
                testWrites.insert(xid)
            } else {
                isHarmless =
                    xid == "0"
                    ? ["XLOG", "Standby", "Heap2"].contains(manager)
                    : manager == "Transaction" && testWrites.contains(xid)
            }
        }
        return isHarmless && error == ""
    }

    /// Returns the names of the local segment files that hold the diverged WAL, in WAL order.
    private func segments(of divergence: WALDivergence) throws -> [String] {
        let first = divergence.fork.lsn.bytes / segmentBytes
        let last = (max(divergence.end.lsn.bytes, 1) - 1) / segmentBytes
        let found = try Files.list(instance.data("pg_wal")).compactMap { name in
            WALNames.segment(name, segmentBytes: segmentBytes).map { (name, $0.timeline, $0.number) }
        }
        return found.filter { _, timeline, number in
            (first...max(first, last)).contains(number)
                && (divergence.fork.timeline...max(divergence.fork.timeline, divergence.end.timeline))
                    .contains(timeline)
        }.sorted { ($0.2, $0.1) < ($1.2, $1.1) }.map(\.0)
    }

    private static func name(_ divergence: WALDivergence) -> String {
        let from = "\(divergence.fork.lsn)".map { $0 == "/" ? "-" : $0 }
        let to = "\(divergence.end.lsn)".map { $0 == "/" ? "-" : $0 }
        return "timeline-\(divergence.end.timeline)-from-\(String(from))-to-\(String(to))"
    }

    private static func note(
        _ divergence: WALDivergence, of member: MemberID, in cluster: String, _ kept: [String],
        outOf count: Int, _ bytes: UInt64
    ) -> String {
        let cut = kept.count < count ? "; the rest exceeded the size limit" : ""
        return """
            WAL of \(member) that is not in the history of cluster \(cluster).
            The cluster does not have the transactions in this WAL. The WAL does not show whether a client
            was told that they committed, so check whether you need them.

            member    \(member)
            timeline  \(divergence.end.timeline)
            from      \(divergence.fork)
            to        \(divergence.end)
            segments  \(kept.count) of \(count)\(cut)
            bytes     \(bytes)
            saved     \(WallClock.iso8601())

            To see what it holds:
            pg_waldump --path . --timeline \(divergence.fork.timeline) --start \(divergence.fork.lsn)

            """
    }

    /// Removes the oldest saved ranges until at most `limitCount` remain. The range named `newest` is never
    /// removed, because it would look old if the system clock had been set back.
    private func removeOldest(besides newest: String) throws {
        var kept = try Files.list(directory).filter { $0 != newest }.compactMap { name in
            Files.stamp("\(directory)/\(name)").map { (name, $0.seconds, $0.nanoseconds) }
        }.sorted { ($0.1, $0.2) < ($1.1, $1.2) }
        while kept.count >= Self.limitCount {
            try Files.removeTree("\(directory)/\(kept.removeFirst().0)")
        }
    }
}
