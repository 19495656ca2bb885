import Testing

@testable import Backup

@Suite struct CatalogReadScheduleTests {
    private func catalog(hasArchive: Bool = true, hasGap: Bool = false) -> BackupCatalog {
        var catalog = BackupCatalog()
        catalog.archive = hasArchive ? "archive/main/15-1" : nil
        catalog.copyableMissingFiles = hasGap ? [["000000010000000000000005"]] : []
        return catalog
    }

    /// Runs one read that ends at time 0, and returns the seconds until the next read is due.
    private func pause(
        of schedule: inout CatalogReadSchedule, took: Int64 = 1, isRequested: Bool = false,
        fails: Bool = false, hasArchive: Bool = true
    ) -> Int64? {
        schedule.began(at: -took)
        if isRequested { schedule.request() }
        #expect(schedule.isReading && !schedule.isDue(at: .max))
        let found = catalog(hasArchive: hasArchive)
        if fails { schedule.failed(at: 0) } else { schedule.succeeded(at: 0, with: found) }
        return (0...3600).first(where: schedule.isDue)
    }

    @Test("The catalog is read at once, then every three minutes, and less often if reading is slow")
    func periodic() {
        var schedule = CatalogReadSchedule()
        #expect(schedule.isDue(at: 0))
        #expect(pause(of: &schedule) == 180)
        #expect(pause(of: &schedule, took: 60) == 1200)
        #expect(pause(of: &schedule, took: 0, hasArchive: false) == 2)
    }

    @Test("The pause after a failed read doubles up to three minutes, and a success resets it")
    func backoff() {
        var schedule = CatalogReadSchedule()
        let pauses = (1...7).map { _ in pause(of: &schedule, fails: true) }
        #expect(pauses == [10, 20, 40, 80, 160, 180, 180])
        #expect(pause(of: &schedule) == 180)
        #expect(pause(of: &schedule, fails: true) == 10)
    }

    @Test("A request during a read causes one more read", arguments: [false, true])
    func requestDuringRead(fails: Bool) {
        var schedule = CatalogReadSchedule()
        #expect(pause(of: &schedule, took: 60, isRequested: true, fails: fails) == 2)
        #expect(pause(of: &schedule) == 180)
    }

    @Test(
        "A repository's return causes one read, but the other repository's only if files are missing",
        arguments: [CatalogReadSchedule.Repository.own, .other], [false, true])
    func resumption(of repository: CatalogReadSchedule.Repository, hasGap: Bool) {
        for isDuringRead in [false, true] {
            var schedule = CatalogReadSchedule()
            schedule.began(at: 0)
            if isDuringRead { schedule.archivingResumed(to: repository) }
            #expect(!schedule.isDue(at: 0))
            schedule.succeeded(at: 0, with: catalog(hasGap: hasGap))
            if !isDuringRead { schedule.archivingResumed(to: repository) }
            #expect(schedule.isDue(at: 0) == (repository == .own || hasGap))

            schedule.began(at: 0)
            schedule.succeeded(at: 0, with: catalog(hasGap: hasGap))
            #expect(!schedule.isDue(at: 179))
        }
    }

    @Test("A request between reads, or a restart during a read, makes the next read due at once")
    func immediate() {
        var schedule = CatalogReadSchedule()
        #expect(pause(of: &schedule) == 180)
        schedule.request()
        #expect(schedule.isDue(at: 0))
        schedule.began(at: 0)
        schedule.restart()
        #expect(schedule.isDue(at: 0) && !schedule.isReading)
    }
}
