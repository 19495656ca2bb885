internal import Postgres
internal import Supervision

/// Checks a repository's backups and archived WAL segments against a timeline history, to find the ranges
/// that can be restored and the gaps between them. It performs no I/O itself.
struct RestorableRangeAnalyzer {
    /// A range of consecutive WAL segments that a restore can replay without interruption.
    private struct ReplayableSegmentRange {
        var numbers: Range<UInt64>
        /// The timeline whose history file is missing, so that replay cannot get from the previous range to
        /// this one; nil if no history file is missing.
        var lackedHistory: Timeline?
    }

    let history: TimelineHistory
    /// The newest timeline, which `history` belongs to.
    let timeline: Timeline
    let segmentBytes: UInt64
    let segments: [Timeline: [Range<UInt64>]]
    /// The timelines that have a real history file in the archive, and not only a placeholder for a skipped
    /// timeline number.
    let histories: Set<Timeline>
    /// The WAL position up to which the primary reports the archive as complete; nil if no primary reports
    /// one.
    var archived: WALPosition?

    /// Builds the catalog for the given backups.
    ///
    /// - Parameter archivedAt: Returns the time at which the segment with the given name was archived, in
    ///   seconds since 1970.
    func catalog(
        of backups: [BackupCatalog.Backup], archivedAt: (String) throws(BackupError) -> Int64?
    ) throws(BackupError) -> BackupCatalog {
        let stretches = stretches()
        var catalog = BackupCatalog()
        (catalog.timeline, catalog.segmentBytes) = (timeline, segmentBytes)
        catalog.backups = backups.map { backup in
            var backup = backup
            backup.isOnHistory =
                backup.timeline == timeline || history.left(backup.timeline).map { backup.stop <= $0 } == true
            backup.isRestorable = backup.isOnHistory && stretches.contains { holds($0, backup) }
            return backup
        }
        for stretch in stretches {
            let inside = catalog.backups.filter { $0.isRestorable && holds(stretch, $0) }
            guard let first = inside.first, let newest = inside.last else { continue }
            let last = stretch.numbers.upperBound - 1
            let end = max(try archivedAt(name(last)) ?? 0, newest.ended + 1)
            let own = owner(last)
            catalog.spans.append(
                .init(
                    from: .init(time: first.ended + 1, lsn: first.stop),
                    to: .init(time: end, lsn: start(of: last + 1)),
                    timeline: own == first.timeline ? own : target(passing: own) ?? own, major: first.major))
        }
        catalog.gaps = gaps(between: stretches, catalog.backups.filter(\.isOnHistory))
        let oldest = max(2, backups.map(\.timeline).min() ?? timeline)
        let lacked = (history.branches.map(\.timeline) + [timeline]).filter {
            $0 >= oldest && !histories.contains($0)
        }
        let short = catalog.gaps.filter { (1...WALGapFiller.longestGap).contains($0.from.behind($0.to)) }
        catalog.copyableMissingFiles =
            lacked.map { [WALNames.history($0)] }
            + short.map { ($0.from.bytes / segmentBytes..<$0.to.bytes / segmentBytes).map(name) }
        return catalog
    }

    private func owner(_ number: UInt64) -> Timeline {
        history.timeline(of: number, segmentBytes: segmentBytes, newest: timeline)
    }

    private func start(of number: UInt64) -> LSN { LSN(number &* segmentBytes) }

    private func name(_ number: UInt64) -> String {
        WALNames.segment(start(of: number), timeline: owner(number), segmentBytes: segmentBytes)
    }

    private func numbers(of backup: BackupCatalog.Backup) -> Range<UInt64> {
        backup.start.bytes / segmentBytes..<(backup.stop.bytes - 1) / segmentBytes + 1
    }

    private func holds(_ stretch: ReplayableSegmentRange, _ backup: BackupCatalog.Backup) -> Bool {
        numbers(of: backup).clamped(to: stretch.numbers) == numbers(of: backup)
    }

    /// Returns the first timeline from `passed` onwards that has a history file in the archive, or nil. That
    /// one file lets recovery pass through all earlier timelines.
    private func target(passing passed: Timeline) -> Timeline? {
        (history.branches.map(\.timeline) + [timeline]).first { $0 >= passed && histories.contains($0) }
    }

    private func stretches() -> [ReplayableSegmentRange] {
        var (stretches, from) = ([ReplayableSegmentRange](), UInt64(0))
        let ends = history.branches.map { ($0.timeline, $0.left.bytes / segmentBytes) } + [(timeline, .max)]
        for (timeline, end) in ends where from < end {
            for run in (segments[timeline] ?? []).map({ $0.clamped(to: from..<end) }) where !run.isEmpty {
                let isCutOff = from > 0 && run.lowerBound == from && target(passing: timeline) == nil
                if let last = stretches.last?.numbers, last.upperBound >= run.lowerBound,
                    !isCutOff || last.upperBound > from
                {
                    stretches[stretches.count - 1].numbers =
                        last.lowerBound..<max(last.upperBound, run.upperBound)
                } else {
                    stretches.append(
                        ReplayableSegmentRange(numbers: run, lackedHistory: isCutOff ? timeline : nil))
                }
            }
            from = end
        }
        return stretches
    }

    /// The number of the first segment that the primary has not confirmed as archived; nil if the primary has
    /// confirmed nothing. WAL that an earlier timeline wrote after its switch point does not count.
    private var firstUnconfirmedSegment: UInt64? {
        guard let archived else { return nil }
        let end = archived.timeline == timeline ? archived.lsn : history.left(archived.timeline)
        return end.map { min($0, archived.lsn).bytes / segmentBytes }
    }

    private func gaps(between stretches: [ReplayableSegmentRange], _ backups: [BackupCatalog.Backup])
        -> [BackupCatalog.WALArchiveGap]
    {
        guard var next = backups.map({ numbers(of: $0).lowerBound }).min() else { return [] }
        let (oldest, fork) = (next, (history.start?.bytes ?? 0) / segmentBytes)
        let backedUp = backups.map { numbers(of: $0).upperBound }.max() ?? 0
        let end = max(firstUnconfirmedSegment ?? 0, backedUp)
        var gaps: [BackupCatalog.WALArchiveGap] = []
        func note(_ missing: Range<UInt64>) {
            // These segments are not a gap yet: a new primary is still archiving the WAL that the former
            // primary had not archived.
            if let firstUnconfirmedSegment, firstUnconfirmedSegment <= missing.lowerBound,
                missing.upperBound <= fork
            {
                return
            }
            // These segments are not a gap yet: queued segments are archived in parallel, so later ones may
            // arrive first.
            if let firstUnconfirmedSegment, max(firstUnconfirmedSegment, backedUp) <= missing.lowerBound {
                return
            }
            gaps.append(
                .init(
                    from: start(of: missing.lowerBound), to: start(of: missing.upperBound),
                    firstFile: name(missing.lowerBound), lastFile: name(missing.upperBound - 1)))
        }
        for stretch in stretches where stretch.numbers.upperBound > next {
            let first = stretch.numbers.lowerBound
            if first > next { note(next..<first) }
            if let lacked = stretch.lackedHistory, first > oldest {
                let (file, place) = (WALNames.history(lacked), start(of: first))
                gaps.append(.init(from: place, to: place, firstFile: file, lastFile: file))
            }
            next = stretch.numbers.upperBound
        }
        if next < end { note(next..<end) }
        return gaps
    }
}
