internal import Platform
internal import Supervision

/// Lists the WAL files that a restore needs but that the current primary did not write itself. These are the
/// complete segments of the ancestor timelines, the history files, and the *placeholders*: history files that
/// only fill the unused timeline numbers in between.
///
/// The segment that contains a timeline switch (a *fork*) is not listed for the parent timeline, because the
/// child timeline's segment begins with a copy of the parent's WAL.
struct InheritedWAL {
    struct File: Hashable {
        enum Kind { case segment, history, placeholder }

        var name: String
        var kind: Kind
        /// The first LSN for which a restore needs this file. While the archive lacks the file, the archive
        /// is complete up to this LSN at most.
        var begin: LSN
    }

    let timeline: Timeline
    let history: TimelineHistory
    let segmentBytes: UInt64

    /// The LSN at which the primary's own timeline begins.
    var fork: LSN { history.start ?? .zero }

    /// Returns the inherited segments from the LSN `start` up to the start of the primary's timeline, oldest
    /// first.
    func segments(from start: LSN) -> [File] {
        stride(from: start.bytes / segmentBytes, to: fork.bytes / segmentBytes, by: 1).map(segment)
    }

    private func segment(_ number: UInt64) -> File {
        let owner = history.timeline(of: number, segmentBytes: segmentBytes, newest: timeline)
        let begin = LSN(number * segmentBytes)
        let name = WALNames.segment(begin, timeline: owner, segmentBytes: segmentBytes)
        return File(name: name, kind: .segment, begin: begin)
    }

    /// Returns the earliest LSN from which `pg_wal` has every segment up to the start of the primary's
    /// timeline.
    func oldest(in wal: WALDirectory) -> LSN {
        var start = fork
        while start.bytes >= segmentBytes, case let before = segment(start.bytes / segmentBytes - 1),
            Files.exists("\(wal.path)/\(before.name)")
        {
            start = before.begin
        }
        return start
    }

    /// The history files, newest first, beginning with that of the primary's own timeline. In this order a
    /// placeholder is archived only after a real history file with a higher number. So a restore never
    /// mistakes a placeholder for the latest timeline.
    var histories: [File] {
        history.forks(leadingTo: timeline).reversed().flatMap { fork in
            stride(from: fork.child, to: fork.parent, by: -1).map { number in
                File(
                    name: WALNames.history(number), kind: number == fork.child ? .history : .placeholder,
                    begin: fork.lsn)
            }
        }
    }

    /// Returns whether the WAL file `name` belongs to a timeline other than the primary's. The file can be of
    /// any kind, such as a segment, a history file or a backup label.
    func includes(_ name: String) -> Bool { Timeline(name.prefix(8), radix: 16) != timeline }
}
