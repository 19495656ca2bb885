public import Postgres
public import Supervision

extension BackupSchedule {
    /// Clocks of members differ by less. A backup from further in the future says nothing of what is due.
    private static let clockTolerance: Int64 = 600
    private static let day: Int64 = 86400

    /// False when the operator takes all backups by command.
    var isAutomatic: Bool { fullSeconds > 0 || differentialSeconds > 0 }

    /// The next backup by the calendar. Its time has passed when it is due.
    public func next(after catalog: BackupCatalog, at now: Int64) -> (kind: BackupCatalog.Kind, time: Int64)?
    {
        guard isAutomatic else { return nil }
        let past = catalog.backups.filter { $0.began <= now + Self.clockTolerance }
        guard !catalog.beginsAnew, !catalog.needsFull, let full = past.last(where: { $0.kind == .full })
        else {
            return (.full, now)
        }
        // An incremental backup is the operator's own addition, and puts off nothing.
        let last = past.last { $0.kind != .incremental } ?? full
        let nextFull = time(after: full.began, every: fullSeconds)
        let nextDifferential = time(after: last.began, every: differentialSeconds)
        return nextFull <= max(nextDifferential, now) ? (.full, nextFull) : (.differential, nextDifferential)
    }

    private func time(after began: Int64, every interval: Int64) -> Int64 {
        guard interval > 0 else { return .max }
        guard let minuteOfDay, interval % Self.day == 0 else { return began + interval }
        // The primary's clock may be a little ahead of the one that dated the backup.
        let late = (began + 60 - Int64(minuteOfDay) * 60) % Self.day
        return began + 60 - late + interval
    }

    /// Says which backup is older than the schedule allows: by half its interval, and at least an hour. The
    /// text stays the same while that lasts.
    public func overdue(_ record: BackupRecord, at now: Int64) -> String? {
        let shortest: Int64 = [fullSeconds, differentialSeconds].filter { $0 > 0 }.min() ?? 0
        let limits: [(String, BackupRecord.Backup?, Int64)] = [
            ("backup", record.newest, shortest), ("full backup", record.newestFull, fullSeconds),
        ]
        for case let (name, backup?, interval) in limits where interval > 0 {
            guard now - backup.ended > interval + max(interval / 2, 3600) else { continue }
            let time = BackupText.time(backup.ended)
            return "the next \(name) is overdue: the newest one, \(backup.label), is from \(time) UTC"
        }
        return nil
    }
}

/// Decides which backup a primary takes by itself. It remembers only its attempts.
public struct BackupPlanner: Sendable {
    public struct Due: Hashable, Sendable {
        public var kind: BackupCatalog.Kind
        public var reason: String
        /// It was not asked for by the calendar.
        public var isRepair = true
    }

    /// Now, in seconds: by the wall clock for the calendar, and by a clock that never jumps for pauses.
    public struct Moment: Sendable {
        let wall: Int64
        let steady: Int64

        public init(wall: Int64, steady: Int64) { (self.wall, self.steady) = (wall, steady) }
    }

    private static let firstPause: Int64 = 10
    private static let longestPause: Int64 = 3600

    /// The kind of the last backup, if that failed.
    private var owed: BackupCatalog.Kind?
    private var failures = 0
    /// Repairs that followed each other closely, as they do when the repository keeps losing WAL.
    private var repairs = 0
    private var lastRepair: Int64?
    private var pausedUntil = Int64.min

    public init() {}

    public func due(_ catalog: BackupCatalog, _ schedule: BackupSchedule, at now: Moment) -> Due? {
        guard now.steady >= pausedUntil else { return nil }
        let next = schedule.next(after: catalog, at: now.wall).flatMap { $0.time <= now.wall ? $0.kind : nil }
        let begun = owed ?? catalog.unfinished
        if let next, begun != .full { return Due(kind: next, reason: "it is due", isRepair: false) }
        if let begun { return Due(kind: begun, reason: "the last backup was not completed") }
        guard schedule.isAutomatic, let gap = catalog.failure else { return nil }
        return Due(kind: .differential, reason: gap)
    }

    public mutating func failed(_ kind: BackupCatalog.Kind, at now: Moment) {
        owed = kind
        pausedUntil = now.steady + Self.pause(after: failures)
        failures += 1
    }

    public mutating func succeeded(wasRepair: Bool, at now: Moment) {
        (owed, failures, pausedUntil) = (nil, 0, .min)
        guard wasRepair else { return }
        repairs = lastRepair.map { now.steady - $0 <= 2 * Self.longestPause } == true ? repairs + 1 : 0
        lastRepair = now.steady
        pausedUntil = now.steady + Self.pause(after: repairs)
    }

    public mutating func forgetPause() { (failures, pausedUntil) = (0, .min) }

    /// The pause after one more attempt than `count` has failed.
    public static func pause(after count: Int) -> Int64 { min(firstPause << min(count, 16), longestPause) }
}

extension BackupCatalog {
    /// Why no restore reaches the present, although there are backups.
    public var failure: String? {
        if let openGap { return openGap.description }
        guard newest == nil, let last = backups.last else { return nil }
        return "no backup can be restored: the newest, \(last.label), is not on the cluster's timeline "
            + "history. A new backup is needed"
    }

    /// Says that the newest backup has damaged pages, and what is left.
    public var damage: String? {
        guard let newest, newest.hasErrors else { return nil }
        let sound = backups.last { !$0.hasErrors }.map {
            "\($0.label) is the newest undamaged backup, and is kept until there is a newer one"
        }
        return "backup \(newest.label) holds damaged pages that fail their checksum; "
            + (sound ?? "there is no backup without damage")
    }

    /// The summary for the document, without what the catalog can't know.
    public var record: BackupRecord {
        var record = BackupRecord()
        record.foreignTimelines =
            foreignTimelines.isEmpty ? nil : foreignTimelines.suffix(BackupRecord.mostForeign)
        record.newest = newest.map { .init(label: $0.label, ended: $0.ended) }
        // Later backups build on a full one also when its own WAL is gone.
        record.newestFull = backups.last { $0.kind == .full }.map { .init(label: $0.label, ended: $0.ended) }
        (record.restorableFrom, record.gap, record.damage) = (spans.first?.from.time, failure, damage)
        record.broken = brokenLabels
        return record
    }
}
