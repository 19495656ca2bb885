import Backup
import Consensus
import Platform
import Postgres
import Supervision

/// Takes the backups for one repository, one at a time, while this member is the primary and accepts writes
/// (docs/internals/backup.md). It also reads the repository's catalog of backups and WAL, and keeps a summary
/// of it (`RepositorySummary`) in the cluster document, which is the cluster's replicated state.
final class BackupScheduler {
    /// An operator's request for a backup. The client polls with the same ticket until the backup has ended.
    struct BackupRequest: Codable {
        let id: String
        let kind: BackupCatalog.Kind
        /// Whether a backup has already begun for this ticket. If that backup was interrupted, the ticket
        /// joins the running backup that resumes it, instead of queuing another.
        var isRenewed = false
        /// The repository to back up to; nil means the first repository.
        var rank: RepositoryOrdinal?

        private enum CodingKeys: String, CodingKey {
            case id
            case kind = "type"
            case isRenewed = "renewed"
            case rank
        }
    }

    /// The backup in progress, with the IDs of the tickets that wait for it.
    private struct BackupAttempt {
        let due: (kind: BackupCatalog.Kind, isRepair: Bool)
        var tickets: [String]
        /// The backup's label; nil until pgBackRest has succeeded. The attempt ends when the catalog has been
        /// read again after that.
        var label: String?
    }

    /// The state that is discarded when this member stops being the primary, or the backup settings change.
    private struct PrimaryState {
        let policy: BackupPolicy
        var planner = BackupPlanner()
        var waiting: [BackupRequest] = []
        var attempt: BackupAttempt?
        var catalog: BackupCatalog?
        var reads = CatalogReadSchedule()
        /// Whether all WAL of earlier timelines had been archived when the catalog was last read.
        var wasPastFork = false
        var backupFailure: (kind: BackupCatalog.Kind, text: String)?
        var readingFailure: String?
        var noteFailure: String?
        /// Why WAL can't be archived to this repository and goes only to the other one; nil if it can.
        var pushFailure: String?
        /// When to check next for timelines that another cluster has archived, in boot-clock seconds.
        var lookAt: Int64 = 0
        /// The callbacks of switchovers that wait for the next check of the archive's timelines.
        var awaitingLook: [() -> Void] = []
        /// The earliest time to retry uploading the `RepositoryMetadata`, in boot-clock seconds.
        var noteAt: Int64 = 0
    }

    private static let lookInterval: Int64 = 30
    private static let mostTickets = 64

    private let node: any NodeView
    private let loop: EventLoop
    private let clock: ClockWatch

    private let rank: RepositoryOrdinal
    /// The keeper of the other repository. The two keepers take turns, so that their backups do not normally
    /// overlap.
    weak var other: BackupScheduler?
    private var primaryState: PrimaryState?
    /// The running backup job. This job and the next three are kept outside `primaryState` until their
    /// processes have exited, so that two jobs of one kind never run at once.
    private var backup: BackgroundJob?
    private var backupProgress = SharedValue(BackupProgress(.starting))
    private var reading: BackgroundJob?
    private var looking: BackgroundJob?
    private var noting: BackgroundJob?
    private var outcomes: [(ticket: String, progress: BackupProgress)] = []
    private var timer: TimerID?
    /// The last seen revision of the security settings. A new revision may have new access rules, which must
    /// be saved in the repository.
    private var securityRevision: Int?
    private var lastResumption: Files.FileVersionStamp?
    private var isSubmitting = false
    private var isStopped = false

    init(_ rank: RepositoryOrdinal, node: any NodeView, loop: EventLoop, clock: ClockWatch) {
        (self.rank, self.node, self.loop, self.clock) = (rank, node, loop, clock)
    }

    private var tool: PgBackRest {
        let stanza = primaryState?.policy.repository.stanza ?? ""
        return PgBackRest(node.configuration.postgresInstance, stanza: stanza, rank: rank)
    }

    private static var now: BackupPlanner.ClockReadings {
        .init(wall: WallClock.now().seconds, steady: seconds)
    }
    private static var seconds: Int64 { Instant.zero.elapsed.wholeSeconds }

    func follow() {
        var policy = node.document?.backups(rank)?.policy
        if policy != nil, isStopped || node.openPrimary != node.me || node.document?.switchover != nil {
            policy = nil
        }
        let revision = node.document?.security?.revision
        if primaryState != nil, revision != securityRevision { wake(in: 0) }
        securityRevision = revision
        guard policy != primaryState?.policy else { return }
        if primaryState?.attempt != nil {
            Log.notice("the running backup was interrupted, and will be resumed")
        }
        for job in [backup, reading, looking, noting] { job?.cancel() }
        // A new primary or a restarted agent inherits the recorded backup failure. Changed backup settings
        // clear the failure, because they may have fixed its cause.
        let former = primaryState == nil ? node.document?.backups(rank)?.record : nil
        primaryState = policy.map { PrimaryState(policy: $0) }
        if let kind = former?.failedType.flatMap(BackupCatalog.Kind.init), let text = former?.failure {
            primaryState?.backupFailure = (kind, text)
            primaryState?.planner.failed(kind, at: Self.now)
        }
        wake(in: 0)
    }

    func stop() {
        isStopped = true
        follow()
    }

    /// Rereads the catalog, because a member has found that it differs from the recorded summary.
    func readAgain() {
        primaryState?.reads.request()
        wake(in: 0)
    }

    /// Returns the progress of the ticket's backup. A ticket that is new is queued first.
    func progress(of ticket: BackupRequest) -> BackupProgress {
        if let outcome = outcomes.first(where: { $0.ticket == ticket.id }) { return outcome.progress }
        guard let primaryState else { return BackupProgress(.withoutPrimary) }
        var progress = backup == nil ? BackupProgress(.finishing) : backupProgress.value
        progress.member = node.me.name
        if primaryState.attempt?.tickets.contains(ticket.id) == true { return progress }
        if !primaryState.waiting.contains(where: { $0.id == ticket.id }) {
            if ticket.isRenewed, primaryState.attempt?.due.kind == ticket.kind {
                self.primaryState?.attempt?.tickets.append(ticket.id)
                return progress
            }
            guard primaryState.waiting.count < Self.mostTickets else {
                (progress.stage, progress.failure) = (
                    .failed, "\(Self.mostTickets) backup requests are already waiting; try again later"
                )
                return progress
            }
            self.primaryState?.waiting.append(ticket)
            wake(in: 0)
        }
        (progress.stage, progress.percent) =
            primaryState.attempt == nil ? (.starting, 0) : (.queued, progress.percent)
        progress.label = nil
        return progress
    }

    // MARK: Deciding

    private func wake(in seconds: Int64) {
        if let timer { loop.cancel(timer) }
        timer =
            primaryState == nil
            ? nil : loop.after(.seconds(seconds)) { [weak self] in self?.act() }
    }

    private func act() {
        timer = nil
        guard let document = node.document, primaryState != nil else { return }
        let archive = node.status().archive
        let isPastFork = isPastFork(archive, document)
        let isSkipped = ArchivePushScript(tool).isSkipped
        checkForResumption()
        if reading == nil, let primaryState,
            primaryState.reads.isDue(at: Self.seconds) || (isPastFork && !primaryState.wasPastFork)
        {
            read(document, archive, isPastFork: isPastFork)
        }
        primaryState?.catalog?.handleRestoreTestResult(document.backups(rank)?.verification)
        let isRecorded = record(over: document.backups(rank)?.record)
        if primaryState?.lookAt ?? .max <= Self.seconds { checkTimelines() }
        pushNote(of: document, isSkipped: isSkipped)
        if backup == nil, primaryState?.attempt == nil, other?.isCopying != true {
            startBackup(mayPlan: archive != nil && !isSkipped)
        }
        wake(in: isRecorded && clock.verdict == .agreed && (isPastFork || archive?.failure != nil) ? 5 : 1)
    }

    /// Tells both repositories' read schedules if archiving to this one has resumed since the last check.
    private func checkForResumption() {
        guard let latest = ArchivePushScript(tool).lastResumption, latest != lastResumption else { return }
        lastResumption = latest
        primaryState?.reads.archivingResumed(to: .own)
        other?.primaryState?.reads.archivingResumed(to: .other)
    }

    private var isCopying: Bool { backup != nil && primaryState?.pushFailure == nil }

    private func isPastFork(_ archive: ArchiveStatus?, _ document: ClusterDocument) -> Bool {
        guard let upTo = archive?.upTo, let own = document.activeLineages.first, upTo.timeline == own.timeline
        else { return false }
        return upTo.lsn.behind(own.switchLSN ?? .zero) < primaryState?.catalog?.segmentBytes ?? 1
    }

    /// Submits the repository's summary to the cluster if it differs from `old`, the committed summary.
    /// Returns whether the committed summary is up to date.
    private func record(over old: RepositorySummary?) -> Bool {
        guard let primaryState, primaryState.catalog != nil || primaryState.readingFailure != nil else {
            return false
        }
        var record = primaryState.catalog?.record ?? old ?? RepositorySummary()
        // Until all WAL of earlier timelines is archived, a gap there looks like WAL that has yet to arrive.
        // So a gap that was already recorded is kept.
        if !primaryState.wasPastFork, record.newest == old?.newest { record.gap = record.gap ?? old?.gap }
        // The failure text is truncated below. Otherwise the cluster would truncate it, and the committed
        // summary would never equal this one.
        let failures = [
            primaryState.pushFailure, primaryState.backupFailure?.text, primaryState.readingFailure,
            primaryState.noteFailure, clock.trouble.map { "backups wait: " + $0 },
        ]
        record.failure =
            failures.compactMap(\.self).first.map {
                String(decoding: $0.utf8.prefix(RepositorySummary.mostTextBytes - 4), as: UTF8.self)
            }
        record.failedType = primaryState.pushFailure == nil ? primaryState.backupFailure?.kind.rawValue : nil
        record.overdue =
            if let now = clock.now { primaryState.policy.schedule.overdue(record, at: now) } else {
                old?.overdue
            }
        guard record != old, !isSubmitting else { return record == old }
        isSubmitting = true
        node.request(.backup(.found(record, repository: primaryState.policy.repository.location))) {
            [weak self] _ in
            // The answer is ignored, because `act` soon compares the summary with the committed one again.
            self?.isSubmitting = false
        }
        return false
    }

    // MARK: Timelines and the repository note

    /// Checks the archive for timelines that a copy of this cluster has added since the catalog was read, and
    /// records them so that no promotion reuses their numbers.
    ///
    /// - Parameter done: called once any new timelines are submitted to the cluster, or the check has failed.
    func lookForTimelines(_ done: @escaping () -> Void) {
        guard primaryState != nil, primaryState?.readingFailure == nil else { return done() }
        primaryState?.awaitingLook.append(done)
        primaryState?.lookAt = 0
        checkTimelines()
    }

    private func checkTimelines() {
        guard looking == nil, let archive = primaryState?.catalog?.archive,
            let waiting = primaryState?.awaitingLook
        else { return }
        primaryState?.awaitingLook = []
        primaryState?.lookAt = Self.seconds + Self.lookInterval
        let (tool, job) = (tool, BackgroundJob("backup-timelines", on: loop))
        looking = job
        job.run {
            try BackupCatalog.timelines(in: archive, tool) { job.isWanted }
        } then: { [self] result in
            looking = nil
            defer {
                for done in waiting { done() }
                wake(in: 0)
            }
            // An error is ignored here, because the next read of the catalog reports it.
            guard job.isWanted, let document = node.document, case .success(let found) = result else {
                return
            }
            let known = primaryState?.catalog?.foreignTimelines ?? []
            let all = Set(known + found.filter { $0 > document.maximumTimeline }).sorted()
            primaryState?.catalog?.foreignTimelines = all
            guard all != known else { return }
            // The new timelines must be submitted before the waiting switchover is, even if an earlier
            // summary is still being submitted.
            isSubmitting = false
            _ = record(over: document.backups(rank)?.record)
        }
    }

    /// Uploads the `RepositoryMetadata` if it has changed. That file holds what a restore needs besides
    /// backups and WAL, such as the access rules.
    ///
    /// - Parameter isSkipped: whether archiving to this repository is suspended after a failure. A successful
    ///   upload shows that the repository works again, and resumes archiving.
    private func pushNote(of document: ClusterDocument, isSkipped: Bool) {
        if !isSkipped { primaryState?.pushFailure = nil }
        guard noting == nil, let primaryState, primaryState.catalog?.archive != nil || isSkipped,
            primaryState.noteAt <= Self.seconds
        else { return }
        let note = RepositoryMetadata(document, for: rank, after: primaryState.catalog?.note)
        guard note != primaryState.catalog?.note || isSkipped else {
            self.primaryState?.noteFailure = nil
            return
        }
        let (tool, job) = (tool, BackgroundJob("backup-note", on: loop))
        noting = job
        job.run {
            try note.push(by: tool) { job.isWanted }
            if isSkipped { try ArchivePushScript(tool).resume() }
        } then: { [self] result in
            noting = nil
            guard job.isWanted else { return }
            switch result {
            case .success:
                self.primaryState?.catalog?.note = note
                guard isSkipped else { return }
                // Archiving has resumed, so the catalog is reread and shows the gap in the WAL. The backup
                // that repairs the gap must not be delayed by the backoff from earlier failures.
                self.primaryState?.planner.forgetPause()
                wake(in: 0)
            case .failure(let error) where isSkipped:
                self.primaryState?.pushFailure =
                    "WAL is archived to only one of the two repositories: \(error)"
            case .failure(let error):
                self.primaryState?.noteFailure =
                    "a restore may use outdated access rules (pg_hba.conf), because the current "
                    + "rules can't be saved in the repository: \(error)"
                self.primaryState?.noteAt = Self.seconds + Self.lookInterval
            }
        }
    }

    // MARK: Reading the catalog

    private func read(_ document: ClusterDocument, _ archive: ArchiveStatus?, isPastFork: Bool) {
        guard let policy = primaryState?.policy else { return }
        let archived = archive?.upTo ?? WALPosition(timeline: document.primary?.timeline ?? 1, lsn: .zero)
        let cluster = BackupCatalog.ClusterHistoryContext(document, archived: archived)
        let instance = node.configuration.postgresInstance
        let scratch = "pgbackrest-catalog-\(rank.rawValue)"
        primaryState?.reads.began(at: Self.seconds)
        primaryState?.wasPastFork = isPastFork
        let job = BackgroundJob("backup-catalog", on: loop)
        reading = job
        let mayFill = isPastFork && other?.primaryState != nil && !ArchivePushScript(tool).isSkipped
        let filling = other.flatMap {
            mayFill ? WALGapFiller(tool, from: $0.tool, scratchName: scratch) : nil
        }
        job.run {
            func read() throws -> BackupCatalog {
                try BackupCatalog.read(policy, instance, cluster: cluster, scratchName: scratch) {
                    job.isWanted
                }
            }
            let catalog = try read()
            return filling?.fill(catalog) { job.isWanted } == true ? try read() : catalog
        } then: { [weak self] result in
            self?.reading = nil
            if job.isWanted { self?.handle(result) }
            self?.wake(in: 0)
        }
    }

    private func handle(_ result: Result<BackupCatalog, any Error>) {
        guard var primaryState else { return }
        switch result {
        case .success(let catalog):
            (primaryState.catalog, primaryState.readingFailure) = (catalog, nil)
            primaryState.reads.succeeded(at: Self.seconds, with: catalog)
        case .failure(let error):
            (primaryState.catalog, primaryState.readingFailure) = (nil, "\(error)")
            primaryState.reads.failed(at: Self.seconds)
            // The waiting switchovers need no callback, because each has its own timeout.
            primaryState.awaitingLook = []
        }
        if let attempt = primaryState.attempt, let label = attempt.label {
            var progress = BackupProgress(.done)
            (progress.label, progress.percent) = (label, 100)
            progress.backup = primaryState.catalog?.backups.first { $0.label == label }
            conclude(attempt.tickets, progress)
            primaryState.attempt = nil
        }
        self.primaryState = primaryState
    }

    // MARK: Taking a backup

    private func startBackup(mayPlan: Bool) {
        let (offset, now) = (ClockReading.ownOffset, clock.now)
        if case .disputed = clock.verdict { return refuseWaiting() }
        guard var primaryState, clock.verdict != .unknown else { return }
        var reason = "asked by command"
        if let kind = primaryState.waiting.first?.kind {
            primaryState.attempt = BackupAttempt(
                due: (kind, false), tickets: primaryState.waiting.filter { $0.kind == kind }.map(\.id))
            primaryState.waiting.removeAll { $0.kind == kind }
        } else if mayPlan, let now, !primaryState.reads.isReading, let catalog = primaryState.catalog,
            catalog.archive != nil,
            let due = primaryState.planner.due(
                catalog, primaryState.policy.schedule, at: .init(wall: now, steady: Self.seconds))
        {
            (primaryState.attempt, reason) = (
                BackupAttempt(due: (due.kind, due.isRepair), tickets: []), due.reason
            )
        }
        guard let due = primaryState.attempt?.due.kind else { return }
        let kind = primaryState.catalog?.needsFull == true ? .full : due
        let broken = primaryState.catalog?.record.broken ?? node.document?.backups(rank)?.record?.broken ?? []
        self.primaryState = primaryState
        Log.notice("a backup begins", [("type", kind.rawValue), ("reason", reason)])
        let run = BackupRun(primaryState.policy, node.configuration.postgresInstance, rank: rank)
        let job = BackgroundJob("backup", on: loop)
        (backup, backupProgress) = (job, SharedValue(BackupProgress(.starting)))
        job.run { [backupProgress] in
            var isClockKept = true
            let isWanted = {
                isClockKept = isClockKept && ClockAgreement.agree(offset, ClockReading.ownOffset)
                return isClockKept && job.isWanted
            }
            do {
                let label = try run.handleLogLine(kind, isWanted: isWanted) { backupProgress.value = $0 }
                if let now { try run.expire(at: now, broken: broken) { job.isWanted } }
                return label
            } catch  where !isClockKept {
                throw BackupError("the system clock was changed during the backup")
            }
        } then: { [weak self] result in
            self?.backup = nil
            self?.other?.wake(in: 0)
            if job.isWanted { self?.backupEnded(result) }
            self?.wake(in: 0)
        }
    }

    /// Fails all queued backup requests, because this member's clock disagrees with the others. A backup
    /// dated in the future would make pgBackRest refuse all later backups.
    private func refuseWaiting() {
        var progress = BackupProgress(.failed)
        progress.failure =
            "the clock of \(node.me) differs from the clocks of most members: see `matriarch doctor`"
        conclude(primaryState?.waiting.map(\.id) ?? [], progress)
        primaryState?.waiting = []
    }

    private func backupEnded(_ result: Result<String, any Error>) {
        guard var primaryState, let attempt = primaryState.attempt else { return }
        switch result {
        case .success(let label):
            primaryState.planner.succeeded(wasRepair: attempt.due.isRepair, at: Self.now)
            primaryState.attempt?.label = label
            primaryState.backupFailure = nil
        case .failure(let error):
            Log.warning("the backup failed", [("type", attempt.due.kind.rawValue), ("error", "\(error)")])
            primaryState.planner.failed(attempt.due.kind, at: Self.now)
            primaryState.backupFailure = (attempt.due.kind, "the last backup failed: \(error)")
            primaryState.attempt = nil
            var progress = BackupProgress(.failed)
            progress.failure = "\(error)"
            conclude(attempt.tickets, progress)
        }
        // A read of the catalog that began before the backup ended would be outdated, so it is restarted.
        reading?.cancel()
        primaryState.reads.restart()
        self.primaryState = primaryState
    }

    private func conclude(_ tickets: [String], _ progress: BackupProgress) {
        var progress = progress
        progress.member = node.me.name
        for ticket in tickets { outcomes.append((ticket, progress)) }
        outcomes.removeFirst(max(0, outcomes.count - 4 * Self.mostTickets))
    }
}
