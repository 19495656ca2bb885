import Consensus

/// What this member knows about the state of the WAL archive (protocol: Archive).
///
/// The primary learns the state from archive rounds: periodic jobs that archive the WAL left by former
/// primaries and check Postgres' archiver. The other members learn the state from the primary's beacon, which
/// is sent with every heartbeat.
struct ArchiveState: Sendable {
    /// The interval between archive rounds while the primary is completing new WAL segments. It is the
    /// shortest interval.
    static let busyRoundInterval = Duration.seconds(1)
    /// The interval between archive rounds while archiving is failing.
    static let retryRoundInterval = Duration.seconds(5)
    /// The interval between archive rounds while the primary completes no new WAL segment.
    static let idleRoundInterval = Duration.seconds(60)
    /// How long archiving must keep failing before the failure is reported and raises an alarm.
    static let timeout = Duration.seconds(10)

    /// Whether the primary archives WAL; nil until this member has learned that from a primary.
    private(set) var isOn: Bool?
    /// The WAL position up to which the archive is complete, as last reported by a primary; nil if unknown.
    /// After a failover, the new timeline may have forked off before this position.
    private(set) var upTo: WALPosition?
    /// The reason why archiving is failing; nil unless the failure has lasted for at least `timeout`.
    private(set) var failure: String?
    private var lag: ArchiveLag?
    /// On the primary: the time and result of the last archive round. It is nil if no round has finished
    /// since Postgres was started or promoted.
    private(set) var lastRound: (at: Instant, nextAt: LSN, failingSince: Instant?)?

    var news: ArchiveStatus? { isOn == true ? ArchiveStatus(upTo: upTo, failure: failure, lag: lag) : nil }

    /// On the primary: whether it is unconfirmed that archiving works. That is the case if the last archive
    /// round failed, or if no round has finished since this member became the primary.
    var isInDoubt: Bool { isOn != false && (lastRound == nil || lastRound?.failingSince != nil) }

    mutating func heard(_ beacon: PrimaryAnnouncement) {
        // A beacon without archive information means that archiving is off only if the primary already
        // accepts clients. Before that, the primary's agent may not know yet whether Postgres archives.
        guard let news = beacon.archive else { return beacon.opened ? turnedOff() : () }
        (isOn, upTo, failure, lag) = (true, news.upTo ?? upTo, news.failure, news.lag)
    }

    mutating func primaryReported(archives: Bool) { if archives { isOn = true } else { turnedOff() } }

    mutating func becomingPrimary() { (lastRound, failure, lag) = (nil, nil, nil) }

    /// Forgets the archive position after `matriarch quorum force` has started a new generation of the
    /// cluster. A timeline number from the earlier generation may now refer to different WAL.
    mutating func generationChanged() { upTo = nil }

    private mutating func turnedOff() { (isOn, upTo, failure, lastRound, lag) = (false, nil, nil, nil, nil) }

    mutating func roundEnded(_ outcome: ArchiveOutcome, on timeline: Timeline, at now: Instant) {
        guard isOn == true else { return }
        let since = outcome.failure == nil ? nil : lastRound?.failingSince ?? now
        (lastRound, lag) = ((now, outcome.nextAt, since), outcome.lag)
        upTo = WALPosition(timeline: timeline, lsn: outcome.upTo)
        failure = since.flatMap { now - $0 >= Self.timeout ? outcome.failure?.bounded : nil }
    }

    func isRoundDue(written: LSN, at now: Instant) -> Bool {
        guard isOn == true else { return false }
        guard let lastRound else { return true }
        if lastRound.failingSince != nil { return now - lastRound.at >= Self.retryRoundInterval }
        return now - lastRound.at
            >= (written >= lastRound.nextAt ? Self.busyRoundInterval : Self.idleRoundInterval)
    }
}

extension Rule {
    static let tendArchive = Rule(
        name: "tend-archive",
        why: "The primary archives the WAL that former primaries left unarchived, and reports its progress.",
        applies: { node in
            guard node.archiving.isOn == true, node.jobs[.archive] == nil, node.isOpen,
                !node.switchover.isRunning, let written = node.postgres.report?.position?.lsn
            else { return false }
            return node.archiving.isRoundDue(written: written, at: node.now) && node.mayTry(.archive)
        },
        action: { .order(.archive($0.archivePlan)) })
}

extension Node {
    /// Converts an archive position reported by a primary into an LSN in the cluster's current timeline
    /// history. A position on an abandoned branch is cut back to the fork. Returns nil if the timeline is
    /// unknown.
    private func archived(by word: WALPosition?) -> LSN? { word.flatMap { document?.lastSharedLSN(by: $0) } }

    fileprivate var archivePlan: ArchivePlan {
        let others = document?.members.filter { $0.kind == .data && $0.id != me && isReachable($0.id) } ?? []
        let siblings = view.joiningUpstream.map { own in others.map { view.redirecting(own, to: $0) } }
        return ArchivePlan(from: highestKnownArchivedLSN, siblings: siblings ?? [])
    }

    /// The highest LSN up to which the archive is known to be complete; nil if no member knows.
    ///
    /// Before the first archive round, the reports of the other members count too. This agent may have
    /// restarted and forgotten the last primary's report, while the other agents still remember it.
    private var highestKnownArchivedLSN: LSN? {
        let others = archiving.lastRound == nil ? peers.reports.map(\.report.archivedUpTo) : []
        // If this cluster was once demoted to a standby cluster, start no earlier than its own latest
        // promotion. The other site had to archive the WAL before that point, and no member here retains that
        // WAL.
        let own = document?.sourceSince == nil ? nil : document?.activeLineages.last { $0.epoch > 0 }
        return (([archiving.upTo] + others).map(archived(by:)) + [own?.switchLSN]).compactMap(\.self).max()
    }

    var archiveHold: ArchiveWALRetention? {
        if followsAfterDemotion { return .release }
        // Until the primary has said whether it archives, this member goes by its own settings.
        guard let isOn = archiving.isOn else {
            return postgres.report?.archives == true ? .keep(from: nil) : nil
        }
        return isOn ? .keep(from: archived(by: archiving.upTo)) : .release
    }

    /// Returns whether the job `id` is an archive round that was interrupted because the primary stopped
    /// accepting clients or another Postgres operation began. An error from such a round is not an archiving
    /// failure.
    func isArchiveRoundOvertaken(_ id: JobID) -> Bool {
        jobs[.archive]?.id == id && (!isOpen || jobs.foreground != nil)
    }

    mutating func concludeArchiveRound(_ outcome: PostgresOutcome) {
        guard let round = outcome.archive, writesAsPrimary, let timeline = view.primary?.timeline,
            outcome.report.position?.timeline == timeline
        else { return }
        archiving.roundEnded(round, on: timeline, at: now)
        alarms.hurry()
        // If the cluster's repository has a backup, the gap is also reported as a separate problem until
        // the next backup. This event then only needs to be a warning.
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
