import Consensus
import Lab
import Platform
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

/// A primary with an archive that can be closed, as a network drive that is unreachable.
struct ArchiveStage {
    enum Kind {
        /// The command begins with `test ! -f`.
        case guarded
        /// The command refuses known names, and nothing shows that it does.
        case opaque
        case library
        case pgBackRest
    }

    let kind: Kind
    let first: Instance
    let place: String

    init(_ kind: Kind) throws {
        self.kind = kind
        first = try Instance("a")
        place = first.directory.file("archive")
        try Files.makeDirectory(place)
        first.postgres.backupProgram = try Machine().pgBackRest
        try first.found()
        let copy = "test ! -f \(place)/%f && cp %p \(place)/%f"
        let wait = "while test -e \(place)/hangs; do sleep 0.1; done; "
        switch kind {
        case .guarded: first.settings = [PostgresSetting("archive_command", copy)]
        case .opaque: first.settings = [PostgresSetting("archive_command", wait + copy)]
        case .library:
            first.settings = [
                PostgresSetting("archive_library", "basic_archive"),
                PostgresSetting("basic_archive.archive_directory", place),
            ]
        case .pgBackRest:
            let repository = BackupRepository(location: place, stanza: "herd")
            first.backup = BackupPolicy(repository: repository, schedule: BackupSchedule())
        }
        try first.perform(.configure(first.configuration(asPrimary: true)))
        if kind == .pgBackRest { try tool.run(["stanza-create"], within: .seconds(60)) }
        waitUntil("the primary archives") { first.report.archives }
    }

    var tool: PgBackRest { PgBackRest(first.postgres, stanza: "herd") }

    func close() throws { try first.shell("chmod -R a-w \(place)") }
    func open() throws { try first.shell("chmod -R u+w \(place)") }

    func has(_ name: String) -> Bool {
        (try? first.shell("find \(place) -name '\(name)' -o -name '\(name)-*'"))?.contains(name) == true
    }

    func text(of history: String) throws -> String {
        try first.shell("find \(place) -name '\(history)' -exec cat {} +")
    }

    /// A standby of the first primary that holds all WAL from now on.
    func standby(_ name: String) throws -> Instance {
        let standby = try Instance(name)
        (standby.backup, standby.settings) = (first.backup, first.settings)
        standby.postgres.backupProgram = first.postgres.backupProgram
        try standby.join(first)
        try standby.hold(.keep(from: nil))
        return standby
    }
}

extension Instance {
    @discardableResult
    func hold(_ hold: ArchiveWALRetention) throws -> PostgresOutcome {
        var care = SlotMaintenancePlan([])
        care.archiveHold = hold
        let outcome = attempt(.tendSlots(care))
        #expect(outcome.result == .done)
        return outcome
    }

    /// Completes a segment.
    ///
    /// - Returns: its name.
    @discardableResult
    func fillSegment() throws -> String {
        try sql("create table if not exists mark (value int)")
        try sql("insert into mark values (0)")
        return try #require(try sql("select pg_walfile_name(pg_switch_wal())"))
    }

    func takeOver(from old: Instance, as timeline: Timeline, skipping skip: [Timeline] = []) throws {
        try catchUp(with: old)
        try perform(.freeze)
        _ = try awaitSettled()
        try old.kill()
        try arm()
        _ = try promote(PromotionPlan(timeline: timeline, skip: skip))
        try perform(.configure(configuration(asPrimary: true)))
    }

    func round(from: LSN?) throws -> ArchiveOutcome {
        let outcome = attempt(.archive(ArchivePlan(from: from)))
        return try #require(outcome.archive, "\(outcome.result)")
    }

    /// Runs rounds, each from where the last ended, until the archive has all that is written by now.
    ///
    /// - Parameter isBusy: a segment is completed before each round.
    /// - Returns: what the rounds reported as missing.
    @discardableResult
    func archiveAll(from start: LSN?, isBusy: Bool = false) throws -> [String] {
        try fillSegment()
        let goal = LSN((try position.bytes >> 24) << 24)
        var (from, missing) = (start, [String]())
        _ = try waitFor("the archive is complete", within: .seconds(90), every: .milliseconds(200)) {
            if isBusy { try fillSegment() }
            let outcome = try round(from: from)
            from = outcome.upTo
            if let gap = outcome.missing { missing.append(gap) }
            return outcome.upTo >= goal && outcome.failure == nil ? true : nil
        }
        return missing
    }
}
