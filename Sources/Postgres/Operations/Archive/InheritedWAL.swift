internal import Platform
internal import Supervision

/// The files that a restore needs and that the primary did not write itself: whole segments and history files
/// of its ancestors, and the history files that fill the numbers between them.
///
/// The segment of a fork is not among them, since the child's file begins with a copy of the parent's.
struct InheritedWAL {
    struct File: Hashable {
        enum Kind { case segment, history, placeholder }

        var name: String
        var kind: Kind
        /// Without this file the archive is complete up to here at most.
        var begin: LSN
    }

    let timeline: Timeline
    let history: TimelineHistory
    let segmentBytes: UInt64

    var fork: LSN { history.start ?? .zero }

    /// Oldest first.
    func segments(from start: LSN) -> [File] {
        stride(from: start.bytes / segmentBytes, to: fork.bytes / segmentBytes, by: 1).map(segment)
    }

    private func segment(_ number: UInt64) -> File {
        let owner = history.timeline(of: number, segmentBytes: segmentBytes, newest: timeline)
        let begin = LSN(number * segmentBytes)
        let name = WALNames.segment(begin, timeline: owner, segmentBytes: segmentBytes)
        return File(name: name, kind: .segment, begin: begin)
    }

    /// Where the segments begin that `pg_wal` has without a break up to the fork.
    func oldest(in wal: WALDirectory) -> LSN {
        var start = fork
        while start.bytes >= segmentBytes, case let before = segment(start.bytes / segmentBytes - 1),
            Files.exists("\(wal.path)/\(before.name)")
        {
            start = before.begin
        }
        return start
    }

    /// Newest first, beginning with the primary's own. So a placeholder follows a real file with a higher
    /// number, and is never what a restore takes for the latest timeline.
    var histories: [File] {
        history.forks(leadingTo: timeline).reversed().flatMap { fork in
            stride(from: fork.child, to: fork.parent, by: -1).map { number in
                File(
                    name: WALNames.history(number), kind: number == fork.child ? .history : .placeholder,
                    begin: fork.lsn)
            }
        }
    }

    /// Whether a file of any kind in `pg_wal` belongs to another timeline than the primary's.
    func includes(_ name: String) -> Bool { Timeline(name.prefix(8), radix: 16) != timeline }
}
