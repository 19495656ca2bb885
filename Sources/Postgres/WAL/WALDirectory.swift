internal import Glibc
package import Platform
package import Supervision

/// Builds and parses the names of the WAL segments and timeline history files in `pg_wal`.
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

    /// Returns the timeline and the segment number in a WAL segment's file name, or nil if `name` is not the
    /// name of a segment.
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

/// The content of a timeline history file: the timeline's ancestors, and the LSN at which each ancestor
/// ended.
package struct TimelineHistory: Hashable {
    /// One line of a history file: an ancestor timeline, and the LSN (`left`) at which the next timeline
    /// branched off from it.
    package struct Branch: Hashable {
        package var timeline: Timeline
        package var left: LSN

        package init(timeline: Timeline, left: LSN) { (self.timeline, self.left) = (timeline, left) }
    }

    /// The ancestor timelines, oldest first. The array is empty for a placeholder file, which only marks a
    /// timeline number as used.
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

    /// Returns whether every line of `text` is a comment, blank, or names an ancestor, and there is such a
    /// line.
    static func isIntact(_ text: String) -> Bool {
        let lines = text.split(whereSeparator: \.isNewline).filter { !$0.allSatisfy(\.isWhitespace) }
        return !lines.isEmpty && lines.count { !$0.hasPrefix("#") } == Self(parsing: text).branches.count
    }

    /// The LSN at which the timeline of this history file begins, or nil if the history has no ancestors.
    package var start: LSN? { branches.last?.left }

    /// Returns the timeline whose segment file must be read for segment `number`. If several timelines share
    /// the segment, the result is the newest of them, because its file begins with a copy of the parent's
    /// WAL.
    ///
    /// - Parameter newest: the timeline that this history belongs to.
    package func timeline(of number: UInt64, segmentBytes: UInt64, newest: Timeline) -> Timeline {
        branches.first { $0.left.bytes / segmentBytes > number }?.timeline ?? newest
    }

    package func left(_ timeline: Timeline) -> LSN? { branches.first { $0.timeline == timeline }?.left }

    /// Returns the timeline switches in this history, oldest first.
    ///
    /// - Parameter own: the timeline that this history belongs to.
    func forks(leadingTo own: Timeline) -> [TimelineFork] {
        zip(branches, branches.dropFirst().map(\.timeline) + [own]).map {
            TimelineFork(parent: $0.timeline, child: $1, lsn: $0.left)
        }
    }
}

/// Reads and changes the timeline history files in `pg_wal`, which determine the timeline that Postgres
/// follows or is promoted to (docs/internals/wal.md).
package struct WALDirectory {
    package let path: String

    package init(_ dataDirectory: String) { path = dataDirectory + "/pg_wal" }

    func hasSegment(of timeline: Timeline) throws -> Bool {
        try Files.list(path).contains { WALNames.timeline(ofSegment: $0) == timeline }
    }

    /// Returns the timeline switches that lead to the newest timeline of which this directory has WAL. On a
    /// standby, that timeline may be newer than the one that replay has reached.
    func forks(after control: ControlData) throws -> [TimelineFork] {
        let later = control.wasRecovering ? try historyTimelines().filter { $0 > control.timeline } : []
        let own = try later.last(where: hasSegment) ?? control.timeline
        return try history(own)?.forks(leadingTo: own) ?? []
    }

    /// The content of a placeholder history file. Such a file makes Postgres skip its timeline number at a
    /// promotion.
    static let placeholder = "# burnt: this timeline is never to be followed\n"

    func historyTimelines() throws(SystemError) -> [Timeline] {
        try Files.list(path).compactMap(WALNames.timeline(ofHistory:)).sorted()
    }

    /// Returns the parsed history file of `timeline`, or nil if there is no such file.
    package func history(_ timeline: Timeline) throws(SystemError) -> TimelineHistory? {
        let file = "\(path)/\(WALNames.history(timeline))"
        guard let text = try Files.readTextIfPresent(file) else { return nil }
        guard TimelineHistory.isIntact(text) else {
            throw SystemError(
                call: "read", code: EBADMSG, detail: "\(file): this timeline history file is damaged")
        }
        return TimelineHistory(parsing: text)
    }

    /// Returns the latest timeline switches that lead to `timeline`, or nil if it has no history file.
    func recentForks(leadingTo timeline: Timeline) throws -> [TimelineFork]? {
        try history(timeline)?.forks(leadingTo: timeline).suffix(TimelineFork.mostRecorded)
    }

    /// Returns the later timelines that have a history file, other than a placeholder.
    func timelines(after timeline: Timeline) throws -> [Timeline] {
        try historyTimelines().filter { try $0 > timeline && history($0)?.start != nil }
    }

    /// Returns the timeline of the local WAL that ends at the LSN `end`. This is the newest timeline that has
    /// a local history file, begins at or before `end`, and has a segment file for that LSN. If no timeline
    /// after `least` qualifies, the result is `least`.
    ///
    /// A timeline counts only from the LSN where it begins, because the earlier bytes of its first segment
    /// belong to its parent.
    ///
    /// - Parameter histories: the result of `historyTimelines`, if the caller has it already.
    package func timeline(
        atEnd end: LSN, segmentBytes: UInt64, knownToBe least: Timeline, histories: [Timeline]? = nil
    ) throws(SystemError) -> Timeline {
        let last = LSN(end.bytes == 0 ? 0 : end.bytes - 1)
        let candidates = if let histories { histories } else { try historyTimelines() }
        for candidate in candidates.reversed() where candidate > least {
            guard let start = try history(candidate)?.start, end >= start else { continue }
            let name = WALNames.segment(last, timeline: candidate, segmentBytes: segmentBytes)
            if try Files.isPresent("\(path)/\(name)") { return candidate }
        }
        return least
    }

    /// The suffix of a history file that Postgres must not see. The file is kept, because WAL of its timeline
    /// can't be replayed without it.
    static let setAsideSuffix = ".set-aside"

    /// Hides the history files of the unwanted timelines from Postgres, and returns those timelines.
    /// Placeholders are removed. The newest file goes first, so that an interruption leaves no gap.
    func setHistoriesAside(where isUnwanted: (Timeline) throws -> Bool) throws -> [Timeline] {
        let unwanted = try historyTimelines().filter(isUnwanted)
        for timeline in unwanted.reversed() {
            let file = "\(path)/\(WALNames.history(timeline))"
            let (text, aside) = (try Files.readText(file), file + Self.setAsideSuffix)
            if try text == Self.placeholder || text == Files.readTextIfPresent(aside) {
                try Files.removeDurably(file)
            } else {
                try Files.renameDurably(file, to: try Files.unusedName(aside))
            }
        }
        return unwanted
    }

    /// Sets the history files aside that would make a starting standby follow the wrong timeline. Postgres
    /// follows the newest timeline whose history file it finds.
    ///
    /// A standby keeps every timeline of which it has WAL, unless that timeline is `abandoned`. Postgres
    /// follows its upstream server to new timelines and acknowledges commits on them while the agent is down.
    /// So `limit` and `history` may be out of date, and must never hide such WAL.
    ///
    /// - Parameter limit: the newest timeline of the cluster's history, or nil while that is unknown.
    /// - Parameter history: all timelines of the cluster's history, or nil while they are unknown.
    /// - Parameter abandoned: the timelines that the cluster is known to have given up.
    /// - Returns: the timelines whose history files were set aside.
    package func sanitize(
        for control: ControlData, limit: Timeline?, history known: [Timeline]? = nil,
        abandoned: [Timeline] = []
    ) throws -> [Timeline] {
        let own = control.timeline
        let received = Set(try Files.list(path).compactMap(WALNames.timeline(ofSegment:)))
            .subtracting(abandoned)
        let allowed = try historyTimelines().filter {
            $0 > own && (received.contains($0) || $0 <= limit ?? .max && known?.contains($0) ?? true)
        }
        // A former primary keeps no newer history file. It must first replay its own WAL to the end, so that
        // the agent detects any WAL that has diverged from the cluster's history.
        let newest =
            control.wasRecovering ? try newestFollowableTimeline(from: control, among: allowed) ?? own : own
        let ancestors = try history(newest)?.branches.map(\.timeline) ?? []
        let kept = known.map { $0 + [newest] + ancestors }
        let strangers = try setHistoriesAside { timeline in
            try timeline > newest
                || (timeline > own && kept?.contains(timeline) == false && history(timeline)?.start != nil)
        }
        // Postgres stops searching at the first missing history file. So each removed file below `newest` is
        // replaced with a placeholder.
        for timeline in strangers where timeline < newest {
            try Files.replaceDurably("\(path)/\(WALNames.history(timeline))", Array(Self.placeholder.utf8))
        }
        return strangers
    }

    /// Returns the newest timeline in `candidates` that the local data can follow. Its history must leave the
    /// local timeline at or after the position in `control`, and must pass `holdsParent` at every timeline
    /// switch.
    private func newestFollowableTimeline(from control: ControlData, among candidates: [Timeline]) throws
        -> Timeline?
    {
        // The results are cached, because the candidates share timeline switches, and checking one switch may
        // read two whole segments.
        var verdicts: [TimelineFork: Bool] = [:]
        return try candidates.last { candidate in
            guard let history = try history(candidate), let left = history.left(control.timeline),
                left >= control.position.lsn
            else { return false }
            return try history.forks(leadingTo: candidate).allSatisfy { fork in
                let verdict = try verdicts[fork] ?? holdsParent(at: fork, segmentBytes: control.segmentBytes)
                verdicts[fork] = verdict
                return verdict
            }
        }
    }

    /// Whether the new timeline's first segment has all the WAL that the parent timeline's file has before
    /// the LSN of `fork`. The result is also true if one of the two files is missing.
    ///
    /// A walreceiver fills the first segment of a new timeline from the beginning of the segment, although
    /// the timeline begins later. If streaming stops early and Postgres restarts, Postgres reads the
    /// incomplete newer file and misses WAL that the older file holds. It then either refuses to start, or
    /// ends its WAL before commits that it has acknowledged.
    private func holdsParent(at fork: TimelineFork, segmentBytes: UInt64) throws -> Bool {
        func file(_ timeline: Timeline) -> String {
            path + "/" + WALNames.segment(fork.lsn, timeline: timeline, segmentBytes: segmentBytes)
        }
        guard try Files.isPresent(file(fork.parent)), try Files.isPresent(file(fork.child)) else {
            return true
        }
        func agree(upTo end: LSN) throws -> Bool {
            try Self.agree(file(fork.parent), file(fork.child), upTo: end.bytes % segmentBytes)
        }
        if try agree(upTo: fork.lsn) { return true }
        // The parent's file is the incomplete one if the new segment was fetched whole from a repository.
        let parent = WALEndFinder(wal: self, timeline: fork.parent, segmentBytes: segmentBytes)
        guard let end = try parent.read(inSegment: fork.lsn.bytes / segmentBytes) else { return true }
        return try end < fork.lsn && agree(upTo: end)
    }

    private static func agree(_ one: String, _ other: String, upTo end: UInt64) throws -> Bool {
        let chunk: UInt64 = 1 << 20
        return try stride(from: 0, to: end, by: UInt64.Stride(chunk)).allSatisfy { offset in
            let count = Int(min(chunk, end - offset))
            let left = try Files.read(one, at: offset, count: count)
            return try left.count == count && left == Files.read(other, at: offset, count: count)
        }
    }

    /// Makes Postgres choose exactly `timeline` at its next promotion. Postgres takes the first number after
    /// `current` that has no history file. So this method writes a placeholder file for each missing number
    /// in between, and sets the files from `timeline` on aside.
    func reserve(_ timeline: Timeline, from current: Timeline) throws {
        _ = try setHistoriesAside { $0 >= timeline }
        guard current < timeline else { return }
        let missing = try (current + 1..<timeline).map { "\(path)/\(WALNames.history($0))" }.filter {
            try !Files.isPresent($0)
        }
        guard let first = missing.first else { return }
        try Files.replaceDurably(first, Array(Self.placeholder.utf8))
        guard missing.count > 1 else { return }
        // The other placeholders are hard links, which need only one sync. The promotion of a standby cluster
        // skips dozens of timeline numbers while clients wait.
        for file in missing.dropFirst() { try Files.link(first, to: file) }
        try Files.syncDirectory(path)
    }
}
