public import Postgres
public import Supervision

/// Computes when the schedule calls for the next backup, and whether a backup is overdue. All times are in
/// seconds since 1970.
extension BackupSchedule {
    /// The largest difference between the members' clocks that is tolerated, in seconds. The schedule ignores
    /// a backup that is dated further in the future than this, because that backup's date is wrong.
    private static let clockTolerance: Int64 = 600
    private static let day: Int64 = 86400

    /// Whether any backups are scheduled. It is false when the operator takes all backups manually.
    var isAutomatic: Bool { fullSeconds > 0 || differentialSeconds > 0 }

    /// Returns the type and time of the next scheduled backup, or nil if no backups are scheduled. The backup
    /// is due if the returned time is not after `now`.
    public func next(after catalog: BackupCatalog, at now: Int64) -> (kind: BackupCatalog.Kind, time: Int64)?
    {
        guard isAutomatic else { return nil }
        let past = catalog.backups.filter { $0.began <= now + Self.clockTolerance }
        guard !catalog.needsFullAfterVersionChange, !catalog.needsFull,
            let full = past.last(where: { $0.kind == .full })
        else {
            return (.full, now)
        }
        // Incremental backups are only taken manually, and do not postpone a scheduled backup.
        let last = past.last { $0.kind != .incremental } ?? full
        let nextFull = time(after: full.began, every: fullSeconds)
        let nextDifferential = time(after: last.began, every: differentialSeconds)
        return nextFull <= max(nextDifferential, now) ? (.full, nextFull) : (.differential, nextDifferential)
    }

    private func time(after began: Int64, every interval: Int64) -> Int64 {
        guard interval > 0 else { return .max }
        guard let minuteOfDay, interval % Self.day == 0 else { return began + interval }
        // The backup's start time may come from a clock that is slightly behind the primary's. Adding 60 s
        // keeps such a backup from counting as the previous day's.
        let late = (began + 60 - Int64(minuteOfDay) * 60) % Self.day
        return began + 60 - late + interval
    }

    /// Returns a message that names the overdue backup, or nil if no backup is overdue. A backup is overdue
    /// when it is late by more than half its interval, and by more than an hour. The message does not change
    /// while the same backup stays overdue.
    public func overdue(_ record: RepositorySummary, at now: Int64) -> String? {
        let shortest: Int64 = [fullSeconds, differentialSeconds].filter { $0 > 0 }.min() ?? 0
        let limits: [(String, RepositorySummary.Backup?, Int64)] = [
            ("backup", record.newest, shortest), ("full backup", record.newestFull, fullSeconds),
        ]
        for case let (name, backup?, interval) in limits where interval > 0 {
            guard now - backup.ended > interval + max(interval / 2, 3600) else { continue }
            let time = BackupTimeFormatter.time(backup.ended)
            return "the next \(name) is overdue: the newest one, \(backup.label), is from \(time) UTC"
        }
        return nil
    }
}

/// Decides which backup the primary should start automatically. The decision is based on the repository's
/// catalog. The planner itself stores only the results of its recent attempts, so that it can delay retries.
public struct BackupPlanner: Sendable {
    /// A backup that should start now, with the reason for it.
    public struct DueBackup: Hashable, Sendable {
        public var kind: BackupCatalog.Kind
        public var reason: String
        /// Whether the backup repairs a problem, such as a failed backup or a gap in the WAL archive. It is
        /// false for a scheduled backup.
        public var isRepair = true
    }

    /// The current time in seconds, on two clocks. The wall clock (`wall`) is used for the schedule, and a
    /// monotonic clock (`steady`) is used for the delays between retries.
    public struct ClockReadings: Sendable {
        let wall: Int64
        let steady: Int64

        public init(wall: Int64, steady: Int64) { (self.wall, self.steady) = (wall, steady) }
    }

    private static let firstPause: Int64 = 10
    private static let longestPause: Int64 = 3600

    /// The type of the last backup if that backup failed and must be retried; otherwise nil.
    private var failedKindToRetry: BackupCatalog.Kind?
    private var failures = 0
    /// The number of unscheduled repair backups that followed each other closely, which happens when the
    /// repository keeps losing WAL. Each one lengthens the delay before the next backup.
    private var repairs = 0
    private var lastRepair: Int64?
    private var pausedUntil = Int64.min

    public init() {}

    public func due(_ catalog: BackupCatalog, _ schedule: BackupSchedule, at now: ClockReadings) -> DueBackup?
    {
        guard now.steady >= pausedUntil else { return nil }
        let next = schedule.next(after: catalog, at: now.wall).flatMap { $0.time <= now.wall ? $0.kind : nil }
        let begun = failedKindToRetry ?? catalog.unfinished
        if let next, begun != .full { return DueBackup(kind: next, reason: "it is due", isRepair: false) }
        if let begun { return DueBackup(kind: begun, reason: "the last backup was not completed") }
        guard schedule.isAutomatic, let gap = catalog.failure else { return nil }
        return DueBackup(kind: .differential, reason: gap)
    }

    public mutating func failed(_ kind: BackupCatalog.Kind, at now: ClockReadings) {
        failedKindToRetry = kind
        pausedUntil = now.steady + Self.pause(after: failures)
        failures += 1
    }

    public mutating func succeeded(wasRepair: Bool, at now: ClockReadings) {
        (failedKindToRetry, failures, pausedUntil) = (nil, 0, .min)
        guard wasRepair else { return }
        repairs = lastRepair.map { now.steady - $0 <= 2 * Self.longestPause } == true ? repairs + 1 : 0
        lastRepair = now.steady
        pausedUntil = now.steady + Self.pause(after: repairs)
    }

    public mutating func forgetPause() { (failures, pausedUntil) = (0, .min) }

    /// Returns the delay in seconds before the next retry, given the number of failures before the latest
    /// one. The delay doubles with each failure, up to `longestPause`.
    public static func pause(after count: Int) -> Int64 { min(firstPause << min(count, 16), longestPause) }
}

extension BackupCatalog {
    /// A message that explains why the cluster cannot be restored up to the present, although backups exist;
    /// nil if it can be, or if there are no backups.
    public var failure: String? {
        if let openGap { return openGap.description }
        guard newest == nil, let last = backups.last else { return nil }
        return "no backup can be restored: the newest, \(last.label), is not on the cluster's timeline "
            + "history. A new backup is needed"
    }

    /// A message that says that the newest backup contains damaged pages, and names the newest undamaged
    /// backup; nil if the newest backup is undamaged.
    public var damage: String? {
        guard let newest, newest.hasErrors else { return nil }
        let sound = backups.last { !$0.hasErrors }.map {
            "\($0.label) is the newest undamaged backup, and is kept until there is a newer one"
        }
        return "backup \(newest.label) holds damaged pages that fail their checksum; "
            + (sound ?? "there is no backup without damage")
    }

    /// A summary of this catalog, to be stored in the cluster's shared state. Fields that the catalog cannot
    /// know, such as the error of the last backup, are left empty.
    public var record: RepositorySummary {
        var record = RepositorySummary()
        record.foreignTimelines =
            foreignTimelines.isEmpty ? nil : foreignTimelines.suffix(RepositorySummary.mostForeign)
        record.newest = newest.map { .init(label: $0.label, ended: $0.ended) }
        // The newest full backup counts even if its own WAL is missing, because later backups still build on
        // its files.
        record.newestFull = backups.last { $0.kind == .full }.map { .init(label: $0.label, ended: $0.ended) }
        (record.restorableFrom, record.gap, record.damage) = (spans.first?.from.time, failure, damage)
        record.broken = brokenLabels
        return record
    }
}
