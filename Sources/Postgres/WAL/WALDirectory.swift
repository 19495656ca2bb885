package import Platform
package import Supervision

/// How Postgres names what lies in pg_wal.
package enum WALNames {
    package static func history(_ timeline: Timeline) -> String { hexadecimal(timeline) + ".history" }

    package static func timeline(ofHistory name: String) -> Timeline? {
        guard name.hasSuffix(".history"), name.utf8.count == 16 else { return nil }
        return Timeline(name.prefix(8), radix: 16)
    }

    package static func segment(_ position: LSN, timeline: Timeline, segmentBytes: UInt64) -> String {
        let number = position.bytes / segmentBytes
        let perFile = (UInt64(1) << 32) / segmentBytes
        return hexadecimal(timeline) + hexadecimal(UInt32(number / perFile))
            + hexadecimal(UInt32(number % perFile))
    }

    package static func timeline(ofSegment name: String) -> Timeline? {
        name.utf8.count == 24 ? Timeline(name.prefix(8), radix: 16) : nil
    }

    /// Parses a segment's name; nil for every other name.
    package static func segment(_ name: String, segmentBytes: UInt64) -> (timeline: Timeline, number: UInt64)?
    {
        guard let timeline = timeline(ofSegment: name),
            let high = UInt64(name.dropFirst(8).prefix(8), radix: 16),
            let low = UInt64(name.suffix(8), radix: 16)
        else { return nil }
        return (timeline, high * ((UInt64(1) << 32) / segmentBytes) + low)
    }

    private static func hexadecimal(_ value: UInt32) -> String {
        let digits = String(value, radix: 16, uppercase: true)
        return String(repeating: "0", count: 8 - digits.count) + digits
    }
}

/// A timeline's ancestors and where each of them was left.
package struct TimelineHistory: Hashable {
    package struct Branch: Hashable {
        package var timeline: Timeline
        package var left: LSN

        package init(timeline: Timeline, left: LSN) { (self.timeline, self.left) = (timeline, left) }
    }

    /// The branches, oldest first. A placeholder has none.
    package var branches: [Branch]

    package init(parsing text: String) {
        branches = text.split(whereSeparator: \.isNewline).compactMap { line in
            let words = line.split { $0 == "\t" || $0 == " " }
            guard words.count >= 2, let timeline = Timeline(words[0]), let left = LSN(String(words[1])) else {
                return nil
            }
            return Branch(timeline: timeline, left: left)
        }
    }

    /// Where this timeline begins.
    package var start: LSN? { branches.last?.left }

    /// The timeline whose file holds segment `number`. Of the timelines that share it that is the newest,
    /// which begins with a copy of what its parent has there.
    package func timeline(of number: UInt64, segmentBytes: UInt64, newest: Timeline) -> Timeline {
        branches.first { $0.left.bytes / segmentBytes > number }?.timeline ?? newest
    }

    package func left(_ timeline: Timeline) -> LSN? { branches.first { $0.timeline == timeline }?.left }

    /// - Parameter own: the timeline whose history this is.
    func forks(leadingTo own: Timeline) -> [TimelineFork] {
        zip(branches, branches.dropFirst().map(\.timeline) + [own]).map {
            TimelineFork(parent: $0.timeline, child: $1, lsn: $0.left)
        }
    }
}

/// The directory pg_wal, as far as timelines are concerned (docs/internals/wal.md).
package struct WALDirectory {
    package let path: String

    package init(_ dataDirectory: String) { path = dataDirectory + "/pg_wal" }

    func hasSegment(of timeline: Timeline) throws -> Bool {
        try Files.list(path).contains { WALNames.timeline(ofSegment: $0) == timeline }
    }

    /// The history of the newest timeline of which the data has WAL. A standby may not have replayed it yet.
    func forks(after control: ControlData) throws -> [TimelineFork] {
        let later = control.wasRecovering ? try historyTimelines().filter { $0 > control.timeline } : []
        let own = try later.last(where: hasSegment) ?? control.timeline
        return history(own)?.forks(leadingTo: own) ?? []
    }

    /// The text that makes Postgres pass over a number.
    static let placeholder = "# burnt: this timeline is never to be followed\n"

    func historyTimelines() throws(SystemError) -> [Timeline] {
        try Files.list(path).compactMap(WALNames.timeline(ofHistory:)).sorted()
    }

    /// Nil when there is no such file.
    package func history(_ timeline: Timeline) -> TimelineHistory? {
        guard let text = try? Files.readText("\(path)/\(WALNames.history(timeline))") else { return nil }
        return TimelineHistory(parsing: text)
    }

    /// The timeline on which the WAL ends at `end`: the newest one whose history is here, which has begun by
    /// then, and of which there is WAL at that LSN.
    ///
    /// A timeline counts only from where it begins: before that the same bytes are its parent's.
    ///
    /// - Parameter histories: the result of `historyTimelines`, if the caller has it already.
    package func timeline(
        atEnd end: LSN, segmentBytes: UInt64, knownToBe least: Timeline, histories: [Timeline]? = nil
    ) throws(SystemError) -> Timeline {
        let last = LSN(end.bytes == 0 ? 0 : end.bytes - 1)
        let candidates = if let histories { histories } else { try historyTimelines() }
        for candidate in candidates.reversed() where candidate > least {
            guard let start = history(candidate)?.start, end >= start else { continue }
            let name = WALNames.segment(last, timeline: candidate, segmentBytes: segmentBytes)
            if Files.exists("\(path)/\(name)") { return candidate }
        }
        return least
    }

    func removeHistories(where isUnwanted: (Timeline) -> Bool) throws(SystemError) -> [Timeline] {
        let unwanted = try historyTimelines().filter(isUnwanted)
        for timeline in unwanted { try Files.removeDurably("\(path)/\(WALNames.history(timeline))") }
        return unwanted
    }

    /// Removes the history files that would lead a start astray: Postgres follows the newest one that it
    /// finds.
    ///
    /// - Parameter limit: the newest timeline that may be followed; nil while the cluster's history is
    ///   unknown.
    /// - Parameter history: the timelines that may be followed at all; nil likewise.
    package func sanitize(
        for control: ControlData, limit: Timeline?, history known: [Timeline]? = nil
    ) throws(SystemError) -> [Timeline] {
        let own = control.timeline
        let allowed = try historyTimelines().filter {
            $0 > own && $0 <= limit ?? .max && known?.contains($0) ?? true
        }
        // A former primary first replays its own WAL to the end, because what it wrote past a fork must show.
        let newest = control.wasRecovering ? newestThatGoesOn(from: control, among: allowed) ?? own : own
        let strangers = try removeHistories { timeline in
            timeline > newest
                || (timeline > own && known?.contains(timeline) == false && history(timeline)?.start != nil)
        }
        // Postgres looks for the next history file in an unbroken sequence, so those in between stay as
        // placeholders.
        for timeline in strangers where timeline < newest {
            try Files.replaceDurably("\(path)/\(WALNames.history(timeline))", Array(Self.placeholder.utf8))
        }
        return strangers
    }

    /// The last of `candidates` that continues the local WAL with nothing missing on the way.
    private func newestThatGoesOn(from control: ControlData, among candidates: [Timeline]) -> Timeline? {
        // Timelines share their past, and a verdict may take the reading of two segments.
        var verdicts: [TimelineFork: Bool] = [:]
        return candidates.last { candidate in
            guard let history = history(candidate), let left = history.left(control.timeline),
                left >= control.position.lsn
            else { return false }
            return history.forks(leadingTo: candidate).allSatisfy { fork in
                let verdict = verdicts[fork] ?? holdsParent(at: fork, segmentBytes: control.segmentBytes)
                verdicts[fork] = verdict
                return verdict
            }
        }
    }

    /// Whether the segment in which a branch begins holds no less of the parent than the parent's own.
    ///
    /// A walreceiver fills the first segment of a new timeline from the segment's beginning, though the
    /// branch begins further on. Cut early and restarted, Postgres reads the newer file, misses what the
    /// older one holds, and either refuses to start or takes the WAL to end before what was acknowledged.
    private func holdsParent(at fork: TimelineFork, segmentBytes: UInt64) -> Bool {
        func file(_ timeline: Timeline) -> String {
            path + "/" + WALNames.segment(fork.lsn, timeline: timeline, segmentBytes: segmentBytes)
        }
        guard Files.exists(file(fork.parent)), Files.exists(file(fork.child)) else { return true }
        return Self.agree(file(fork.parent), file(fork.child), upTo: fork.lsn.bytes % segmentBytes)
    }

    private static func agree(_ one: String, _ other: String, upTo end: UInt64) -> Bool {
        let chunk: UInt64 = 1 << 20
        return stride(from: 0, to: end, by: UInt64.Stride(chunk)).allSatisfy { offset in
            let count = Int(min(chunk, end - offset))
            guard let left = try? Files.read(one, at: offset, count: count),
                let right = try? Files.read(other, at: offset, count: count)
            else { return false }
            return left.count == count && left == right
        }
    }

    /// Makes Postgres choose exactly `timeline` at its next promotion: it takes the number after the last one
    /// in an unbroken row of history files.
    func reserve(_ timeline: Timeline, from current: Timeline) throws(SystemError) {
        _ = try removeHistories { $0 >= timeline }
        guard current < timeline else { return }
        let missing = (current + 1..<timeline).map { "\(path)/\(WALNames.history($0))" }.filter {
            !Files.exists($0)
        }
        guard let first = missing.first else { return }
        try Files.replaceDurably(first, Array(Self.placeholder.utf8))
        guard missing.count > 1 else { return }
        // The promotion of a site skips dozens of numbers while clients wait, and links need only one sync.
        for file in missing.dropFirst() { try Files.link(first, to: file) }
        try Files.syncDirectory(path)
    }
}
