public import Postgres
public import Supervision

/// The point to which the operator wants to restore the database: a time, an LSN, or the latest possible
/// point.
public enum RestoreTarget: Hashable, Sendable {
    case time(RestoreTime)
    case position(LSN)
    case latest
}

/// The plan for one restore: which backup to restore, and how far to replay WAL on top of it.
public struct RestorePlan: Hashable, Sendable {
    /// The point at which WAL replay must stop.
    public enum ReplayStopPoint: Hashable, Sendable, CustomStringConvertible {
        /// Replay stops before the first commit after this time.
        case time(RestoreTime)
        /// Replay stops before the first WAL record at or after this LSN.
        case position(LSN)
        /// Replay runs to the end of the archive, because no later WAL record exists at which it could stop.
        /// It succeeds only if it has read the segment that ends at this LSN.
        case endOfArchive(LSN)

        public var description: String {
            switch self {
            case .time(let time): "\(time)"
            case .position(let lsn): "\(lsn)"
            case .endOfArchive(let lsn): "the end of the archived WAL at \(lsn)"
            }
        }
    }

    public let backup: String
    public let bytes: UInt64
    public internal(set) var goal: ReplayStopPoint
    public let timeline: Timeline
    /// The LSN at which WAL replay starts. `end` is the LSN at which replay ends, or an upper bound for that
    /// LSN if the target is a time.
    let start: LSN
    let end: LSN
    /// The LSN at which the archived WAL ends, if the target is a time. It is nil for other targets, and also
    /// if a running primary has committed a transaction after the target time, at which replay is certain to
    /// stop.
    private(set) var lastArchived: LSN?

    /// The time at which the backup ended.
    let consistentAt: RestoreTime
    /// Whether the backup to be restored contains pages with a wrong checksum.
    let hasErrors: Bool
    /// A message that says that the backup nearest to the target is damaged, and which backup is restored as
    /// a result; nil if that backup is undamaged.
    public private(set) var damage: String?

    /// Chooses the backup and the stopping point for a restore to `target`.
    ///
    /// - Throws: An error if the target cannot be restored. The message names the nearest target that can.
    public init(to target: RestoreTarget, from source: RestoreSource, in catalog: BackupCatalog)
        throws(BackupError)
    {
        guard let latest = catalog.latestChoice else {
            let why = catalog.gaps.last.map { "\($0)" } ?? "take a backup with `matriarch backup create`"
            throw BackupError("\(source.location) has no backup that can be restored: \(why)")
        }
        let chooser = RestoreBackupSelector(catalog: catalog, mark: source.mark, last: latest.span)
        let choice: RestoreBackupSelector.Choice
        switch target {
        case .time(let time):
            (choice, goal) = (try chooser.choice(for: time), .time(time))
            end =
                catalog.backups(in: choice.span).first { $0.stop > choice.backup.stop }?.stop
                ?? choice.span.to.lsn
            if source.mark == nil { lastArchived = choice.span.to.lsn }
        case .position(let lsn):
            (choice, end) = (try chooser.choice(for: lsn), lsn)
            goal = lsn == choice.span.to.lsn ? .endOfArchive(lsn) : .position(lsn)
        case .latest:
            choice = try chooser.present() ?? latest
            end = source.mark?.lsn ?? latest.span.to.lsn
            goal = source.mark == nil ? .endOfArchive(end) : .position(end)
        }
        // If the nearest backup is damaged, an earlier one is preferred. Disk corruption does not spread
        // through WAL, so replaying from an earlier backup gives the same data without the damage.
        let nearest = choice.backup
        let sound = catalog.backups(in: choice.span).last {
            !$0.hasErrors && $0.isBroken != true && $0.stop < nearest.stop
        }
        let taken = nearest.hasErrors || nearest.isBroken == true ? sound ?? nearest : nearest
        (backup, bytes, start, hasErrors) = (taken.label, taken.bytes, taken.start, taken.hasErrors)
        (timeline, consistentAt) = (choice.span.timeline, RestoreTime(seconds: taken.ended))
        if nearest.isBroken == true {
            damage =
                RepositorySummary.text(ofBroken: nearest.label)
                + (sound == nil
                    ? ", and no earlier backup can reach the restore target"
                    : ", so \(backup) is restored instead")
        }
        guard nearest.hasErrors else { return }
        damage =
            "backup \(nearest.label) holds damaged pages that fail their checksum"
            + (hasErrors
                ? ", so the restored data has the same damage" : ", so \(backup) is restored instead")
    }

    /// An estimate of the disk space that the restore needs, in bytes. It includes room for WAL replay, which
    /// fetches WAL and may grow the data.
    public var neededBytes: UInt64 { bytes + min(start.behind(end) * 2, 1 << 30) + (32 << 20) }
}

/// Finds the backup and the range of archived WAL from which a given time or LSN can be restored.
private struct RestoreBackupSelector {
    typealias Choice = (backup: BackupCatalog.Backup, span: BackupCatalog.RestorableRange)

    let catalog: BackupCatalog
    let mark: CurrentRestorePoint?
    let last: BackupCatalog.RestorableRange

    /// Returns the backup to use for a restore to the primary's current WAL position (`mark`). Returns nil if
    /// no primary has reported a position and the archive has no gap. Throws if the present cannot be
    /// reached.
    func present() throws(BackupError) -> Choice? {
        if let mark, let choice = catalog.choice(forLSN: mark.lsn), mark.lsn < choice.span.to.lsn {
            return choice
        }
        if mark == nil, catalog.openGap == nil { return nil }
        let what = mark.map { "the current WAL position, \($0.lsn)," } ?? "the end of the archive"
        throw refusal(what, after: last, nearest: end(of: last))
    }

    func choice(for lsn: LSN) throws(BackupError) -> Choice {
        if let mark, lsn > mark.lsn, mark.lsn < last.to.lsn {
            throw BackupError(
                "LSN \(lsn) is in the future: the primary has written WAL only up to \(mark.lsn)")
        }
        if let choice = catalog.choice(forLSN: lsn) { return choice }
        let edges = catalog.spans.flatMap { [$0.from.lsn, $0.to.lsn] }
        let nearest = edges.min { $0.behind(lsn) + lsn.behind($0) < $1.behind(lsn) + lsn.behind($1) }
        let earlier = catalog.spans.last { $0.to.lsn < lsn }
        throw refusal("\(lsn)", after: earlier, nearest: "--to-lsn \(nearest ?? last.to.lsn)")
    }

    func choice(for time: RestoreTime) throws(BackupError) -> Choice {
        if let now = mark.map({ RestoreTime(microseconds: $0.time) }), time > now {
            throw BackupError(
                "\(time) is in the future: the latest possible target is the current time, \(now) (--latest)")
        }
        for span in catalog.spans.reversed() where time <= lastTime(of: span) {
            // A backup's end time is known only to the second. A backup that ended in the same second as the
            // target may be too late, so it is used only if there is no earlier backup.
            let backups = catalog.backups(in: span).filter { RestoreTime(seconds: $0.ended) <= time }
            let sure = backups.last { RestoreTime(seconds: $0.ended + 1) <= time }
            if let backup = sure ?? backups.first { return (backup, span) }
        }
        let edges = catalog.spans.flatMap { span in
            let first = RestoreTime(seconds: span.from.time)
            return [(first, "'\(first)'"), (lastTime(of: span), end(of: span))]
        }
        let nearest = edges.min {
            abs($0.0.microseconds - time.microseconds) < abs($1.0.microseconds - time.microseconds)
        }
        let earlier = catalog.spans.last { lastTime(of: $0) < time }
        throw refusal("\(time)", after: earlier, nearest: nearest?.1 ?? end(of: last))
    }

    private func lastTime(of span: BackupCatalog.RestorableRange) -> RestoreTime {
        if let mark, (span.from.lsn..<span.to.lsn).contains(mark.lsn) {
            return RestoreTime(microseconds: mark.time)
        }
        // Archiving times are rounded down to the second, so one second is added.
        return RestoreTime(seconds: span.to.time + 1)
    }

    private func end(of span: BackupCatalog.RestorableRange) -> String {
        "--to-lsn \(span.to.lsn), archived at \(RestoreTime(seconds: span.to.time))"
    }

    /// - Parameter span: The last restorable range before the target; nil if the target precedes all ranges.
    ///   The error names only a gap between that range and the next, because no other gap is in the way.
    private func refusal(_ what: String, after span: BackupCatalog.RestorableRange?, nearest: String)
        -> BackupError
    {
        let start = span?.to.lsn ?? .zero
        let next = catalog.spans.first { $0.from.lsn >= start }?.from.lsn
        let gap = catalog.gaps.first { $0.from >= start && $0.to <= next ?? $0.to }
        let reasons = [gap?.description, mark?.failure].compactMap { $0 }.map { "; " + $0 }
        let middle = reasons.isEmpty ? ": the" : reasons.joined() + ". The"
        return BackupError(
            "a restore to \(what) is not possible\(middle) nearest possible target is \(nearest)")
    }
}
