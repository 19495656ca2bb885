import Consensus

/// What a member knows of the WAL archive (protocol: Archive).
struct Archiving: Sendable {
    /// The least time between two rounds.
    static let hastyRound = Duration.seconds(1)
    /// The time between two rounds while archiving fails, or no segment is completed.
    static let slowRound = Duration.seconds(5)
    static let idleRound = Duration.seconds(60)
    /// A failure that ends sooner raises no alarm.
    static let timeout = Duration.seconds(10)

    /// Whether the primary archives; nil until a primary has said.
    private(set) var isOn: Bool?
    /// The archive is complete up to here, as the last primary said. A failover may have cut the history
    /// before this position.
    private(set) var upTo: Position?
    /// The failure that has lasted for `timeout`.
    private(set) var failure: String?
    private var lag: ArchiveLag?
    /// On the primary: its last round since Postgres started or was promoted.
    private(set) var lastRound: (at: Instant, nextAt: LSN, failingSince: Instant?)?

    var news: ArchiveNews? { isOn == true ? ArchiveNews(upTo: upTo, failure: failure, lag: lag) : nil }

    /// On the primary: no round has succeeded since the last failure, or since it took the role.
    var isInDoubt: Bool { isOn != false && (lastRound == nil || lastRound?.failingSince != nil) }

    mutating func heard(_ beacon: Beacon) {
        // A primary that is not open yet may not know whether its Postgres archives.
        guard let news = beacon.archive else { return beacon.opened ? turnedOff() : () }
        (isOn, upTo, failure, lag) = (true, news.upTo ?? upTo, news.failure, news.lag)
    }

    mutating func primaryReported(archives: Bool) { if archives { isOn = true } else { turnedOff() } }

    mutating func becomingPrimary() { (lastRound, failure, lag) = (nil, nil, nil) }

    /// Timeline numbers of an earlier generation may stand for other WAL now.
    mutating func generationChanged() { upTo = nil }

    private mutating func turnedOff() { (isOn, upTo, failure, lastRound, lag) = (false, nil, nil, nil, nil) }

    mutating func roundEnded(_ outcome: ArchiveOutcome, on timeline: Timeline, at now: Instant) {
        guard isOn == true else { return }
        let since = outcome.failure == nil ? nil : lastRound?.failingSince ?? now
        (lastRound, lag) = ((now, outcome.nextAt, since), outcome.lag)
        upTo = Position(timeline: timeline, lsn: outcome.upTo)
        failure = since.flatMap { now - $0 >= Self.timeout ? outcome.failure?.bounded : nil }
    }

    func isRoundDue(written: LSN, at now: Instant) -> Bool {
        guard isOn == true else { return false }
        guard let lastRound else { return true }
        if lastRound.failingSince != nil { return now - lastRound.at >= Self.slowRound }
        return now - lastRound.at >= (written >= lastRound.nextAt ? Self.hastyRound : Self.idleRound)
    }
}

extension Rule {
    static let tendArchive = Rule(
        name: "tend-archive",
        why: "The primary archives the WAL that former primaries left unarchived, and reports its progress.",
        applies: { node in
            guard node.archiving.isOn == true, node.jobs.archive == nil, node.isOpen,
                !node.switchover.isRunning, let written = node.postgres.report?.position?.lsn
            else { return false }
            return node.archiving.isRoundDue(written: written, at: node.now) && node.mayTry(.archive)
        },
        action: { .order(.archive($0.archivePlan)) })
}

extension Node {
    /// What a primary's report on the archive means for the history as it is now.
    private func archived(by word: Position?) -> LSN? { word.flatMap { document?.historyHeld(by: $0) } }

    fileprivate var archivePlan: ArchivePlan {
        let others = document?.members.filter { $0.kind == .data && $0.id != me && isReachable($0.id) } ?? []
        let siblings = view.joiningUpstream.map { own in others.map { redirecting(own, to: $0) } }
        return ArchivePlan(from: archivedByAnyWord, siblings: siblings ?? [])
    }

    /// This member's agent may have restarted since the last primary spoke, while others still know.
    private var archivedByAnyWord: LSN? {
        let others = archiving.lastRound == nil ? peers.reports.map(\.report.archivedUpTo) : []
        // After a demotion the WAL up to the next promotion was the other site's to archive, and is not held.
        let own = document?.sourceSince == nil ? nil : document?.activeLineages.last { $0.epoch > 0 }
        return (([archiving.upTo] + others).map(archived(by:)) + [own?.switchLSN]).compactMap(\.self).max()
    }

    /// On the primary: the archive may still lack WAL from before the segment in which its timeline began.
    var isFormerWALUnarchived: Bool {
        guard archiving.isOn == true, let fork = document?.activeLineages.first?.switchLSN else {
            return false
        }
        let segment = health.report?.walSegmentBytes ?? 16 << 20
        return archiving.lastRound == nil || (archiving.upTo?.lsn ?? .zero).behind(fork) >= segment
    }

    var archiveHold: ArchiveHold? {
        if followsAfterDemotion { return .release }
        return archiving.isOn.map { $0 ? .keep(from: archived(by: archiving.upTo)) : .release }
    }

    /// A round that ends because the primary does has not failed.
    func isArchiveRoundOvertaken(_ id: JobID) -> Bool {
        jobs.archive?.id == id && (!isOpen || jobs.foreground != nil)
    }

    mutating func concludeArchiveRound(_ outcome: PostgresOutcome) {
        guard let round = outcome.archive, writesAsPrimary, let timeline = view.primary?.timeline,
            outcome.report.position?.timeline == timeline
        else { return }
        archiving.roundEnded(round, on: timeline, at: now)
        alarms.hurry()
        // A gap after a backup in the cluster's repository is a problem of its own, until the next backup.
        let level: EventRecord.Level = document?.backupRecord?.newest == nil ? .alarm : .warning
        if let missing = round.missing { record(.archiveGap, level, missing) }
    }

    mutating func recordLostHold() {
        record(
            .archiveHoldLost, .alarm,
            "standbys keep WAL until the primary has archived it, but on \(me) that WAL exceeded "
                + "max_slot_wal_keep_size and was removed. So the archive will have a gap if the "
                + "primary is lost now. Check WAL archiving on the primary")
    }
}
