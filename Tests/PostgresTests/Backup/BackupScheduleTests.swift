import Supervision
import Testing

@testable import Backup
@testable import Postgres

@Suite struct BackupScheduleTests {
    private static let (hour, day): (Int64, Int64) = (3600, 86400)
    /// Midnight in UTC.
    private static let start = 20_000 * day

    private static func backup(_ kind: BackupCatalog.Kind, at time: Int64) -> BackupCatalog.Backup {
        .init(
            label: "B", kind: kind, began: time, ended: time + 60, start: LSN(40), stop: LSN(256),
            timeline: 1,
            bytes: 1, storedBytes: 1, isOnHistory: true, isRestorable: true)
    }

    /// The backups of nine days from 15:00 on, as their kind and the hours since `start`.
    private func backups(by schedule: BackupSchedule) -> [String] {
        var catalog = BackupCatalog()
        for time in stride(from: Self.start + 15 * Self.hour, to: Self.start + 9 * Self.day, by: 600) {
            guard let due = BackupPlanner().due(catalog, schedule, at: .init(wall: time, steady: 0)) else {
                continue
            }
            catalog.backups.append(Self.backup(due.kind, at: time))
        }
        return catalog.backups.map { "\($0.kind.rawValue.prefix(1))\(($0.began - Self.start) / Self.hour)" }
    }

    @Test("A full backup at once and weekly, a differential one daily, at the time of day if there is one")
    func calendar() {
        var schedule = BackupSchedule()
        #expect(
            backups(by: schedule) == ["f15", "d39", "d63", "d87", "d111", "d135", "d159", "f183", "d207"])
        schedule.minuteOfDay = 120
        #expect(backups(by: schedule) == ["f15", "d26", "d50", "d74", "d98", "d122", "d146", "f170", "d194"])
        schedule.differentialSeconds = 0
        #expect(backups(by: schedule) == ["f15", "f170"])
        (schedule.fullSeconds, schedule.differentialSeconds) = (0, 100 * Self.hour)
        #expect(backups(by: schedule) == ["f15", "d115", "d215"])
        schedule.differentialSeconds = 0
        #expect(backups(by: schedule).isEmpty)
    }

    @Test("A clock that jumps ahead causes one backup, and one that jumps back does not end backups")
    func jumps() {
        var catalog = BackupCatalog()
        catalog.backups = [Self.backup(.full, at: Self.start)]
        let (schedule, later) = (BackupSchedule(), Self.start + 400 * Self.day)
        #expect(schedule.next(after: catalog, at: later)?.kind == .full)
        catalog.backups.append(Self.backup(.full, at: later))
        #expect(schedule.next(after: catalog, at: later)?.time == later + Self.day)
        #expect(schedule.next(after: catalog, at: Self.start + Self.hour)?.time == Self.start + Self.day)
    }

    /// The seconds in which a backup is due during three hours, when each ends as `end` has it.
    private func attempts(
        _ catalog: BackupCatalog,
        end: (inout BackupPlanner, BackupPlanner.DueBackup, BackupPlanner.ClockReadings) -> Void
    ) -> [Int64] {
        var planner = BackupPlanner()
        return stride(from: 0, to: 3 * Self.hour, by: 10).filter { second in
            let now = BackupPlanner.ClockReadings(wall: Self.start + second, steady: second)
            guard let due = planner.due(catalog, BackupSchedule(), at: now) else { return false }
            end(&planner, due, now)
            return true
        }
    }

    @Test("Backups that fail, or that close no gap, come ever more seldom")
    func backoff() {
        let expected: [Int64] = [0, 10, 30, 70, 150, 310, 630, 1270, 2550, 5110, 8710]
        var catalog = BackupCatalog()
        #expect(attempts(catalog) { $0.failed($1.kind, at: $2) } == expected)
        catalog.backups = [Self.backup(.full, at: Self.start)]
        #expect(attempts(catalog) { $0.succeeded(wasRepair: $1.isRepair, at: $2) }.isEmpty)
        catalog.gaps = [.init(from: LSN(1 << 24), to: LSN(2 << 24), firstFile: "a", lastFile: "a")]
        #expect(attempts(catalog) { $0.succeeded(wasRepair: $1.isRepair, at: $2) } == expected)
    }

    @Test("A backup that was broken off or failed is taken up again, also without a schedule")
    func unfinished() {
        var (catalog, schedule, planner) = (BackupCatalog(), BackupSchedule(), BackupPlanner())
        (schedule.fullSeconds, schedule.differentialSeconds) = (0, 0)
        let now = BackupPlanner.ClockReadings(wall: Self.start, steady: 100)
        catalog.unfinished = .incremental
        #expect(planner.due(catalog, schedule, at: now)?.kind == .incremental)
        catalog.unfinished = nil
        planner.failed(.full, at: .init(wall: Self.start, steady: 0))
        #expect(planner.due(catalog, schedule, at: now)?.kind == .full)
        planner.succeeded(wasRepair: false, at: now)
        #expect(planner.due(catalog, schedule, at: now) == nil)
    }

    @Test("A backup is overdue after one and a half intervals, in words that stay the same")
    func overdue() {
        var (record, schedule) = (RepositorySummary(), BackupSchedule())
        record.newest = .init(label: "B", ended: Self.start)
        record.newestFull = .init(label: "F", ended: Self.start - 10 * Self.day)
        #expect(schedule.overdue(record, at: Self.start + 12 * Self.hour) == nil)
        #expect(
            schedule.overdue(record, at: Self.start + 13 * Self.hour)?.contains(
                "full backup is overdue: the newest one, F,") == true)
        let text = schedule.overdue(record, at: Self.start + 37 * Self.hour)
        #expect(text == "the next backup is overdue: the newest one, B, is from 2024-10-04 00:00:00 UTC")
        #expect(schedule.overdue(record, at: Self.start + 99 * Self.day) == text)
        (schedule.fullSeconds, schedule.differentialSeconds) = (0, 0)
        #expect(schedule.overdue(record, at: Self.start + 99 * Self.day) == nil)
    }
}
