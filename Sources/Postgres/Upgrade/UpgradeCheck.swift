internal import Platform
public import Supervision

/// What one member, or all, found out about a major upgrade. The keys are those of `upgrade --json`.
public struct UpgradeReport: Codable, Sendable {
    /// An alarm is an obstacle.
    public var findings: [Finding]
    /// How long `pg_upgrade --link` took in the rehearsal; nil without one that succeeded.
    public var seconds: Double?

    private enum CodingKeys: String, CodingKey {
        case findings
        case seconds = "pg_upgrade_seconds"
    }

    public init(findings: [Finding] = []) { self.findings = findings }

    public var obstacles: [Finding] { findings.filter { $0.severity == .alarm } }
}

/// Finds out whether this member could run another major version, while Postgres serves. It only reads the
/// data (docs/internals/upgrade.md: Rehearsing a major upgrade).
public struct UpgradeCheck: Sendable {
    public static let majors = PostgresVersion.supported

    /// With their texts, so many findings fit into an answer between agents.
    private static let (mostFindings, longestText) = (50, 1500)
    /// Two data directories without catalogs, and their WAL.
    private static let spareBytes: UInt64 = 384 << 20
    static let programs = [
        "postgres", "initdb", "pg_upgrade", "pg_dumpall", "psql", "vacuumdb", "pg_basebackup",
        "pg_controldata",
    ]

    private let instance: PostgresInstance
    private let hasBackups: Bool
    private let diskLimit: Int?

    /// - Parameter diskLimit: the cluster's `disk_read_only_at`, which the check's files must not reach.
    public init(_ instance: PostgresInstance, hasBackups: Bool = false, diskLimit: Int? = nil) {
        (self.instance, self.hasBackups, self.diskLimit) = (instance, hasBackups, diskLimit)
    }

    var place: ScratchPlace { ScratchPlace(.rehearsal, beside: instance) }

    /// An agent has ended in the middle of a check.
    public var hasLeftovers: Bool { Files.exists(place.directory) }

    public func removeLeftovers() throws { try place.remove() }

    /// A member of a standby cluster only needs the programs.
    public func runForClone(to major: Int, programs directory: String?) -> UpgradeReport {
        let programs = PostgresPrograms(major: major, directory: directory)
        do {
            _ = try instance.find(programs, needing: ["postgres", "pg_basebackup", "pg_controldata"])
        } catch {
            return UpgradeReport(findings: [Finding(.alarm, "upgrade", "\(error)")])
        }
        return UpgradeReport()
    }

    /// This call waits and must not run on the control thread.
    ///
    /// - Parameters:
    ///   - directory: where the new programs are; nil has them looked for beside the present ones.
    ///   - rehearses: also upgrades a copy of the schema, which one member does for all.
    public func run(to major: Int, programs directory: String?, rehearses: Bool) -> UpgradeReport {
        var report = UpgradeReport()
        do { try examine(major, directory, rehearses: rehearses, &report) } catch {
            report.findings.append(Finding(.alarm, "upgrade", "\(error)"))
        }
        do { try removeLeftovers() } catch {
            report.findings.append(
                Finding(
                    .warning, "upgrade", "the upgrade check's temporary files could not be removed: \(error)")
            )
        }
        let worstFirst = report.findings.sorted { $0.severity > $1.severity }
        report.findings = worstFirst.prefix(Self.mostFindings).map { finding in
            var short = finding
            short.text = String(finding.text.prefix(Self.longestText))
            return short
        }
        return report
    }

    private func examine(_ major: Int, _ directory: String?, rehearses: Bool, _ report: inout UpgradeReport)
        throws
    {
        let programs = try newPrograms(of: major, in: directory)
        let source = try readSource(upgradingTo: major)
        if rehearses { report.findings += try source.refusals + archiveRefusals(source) }
        try removeLeftovers()
        try checkRoom(for: source)
        let new = try ScratchCluster("new", beside: instance, programs: programs, like: source)
        if hasBackups { try checkBackupProgram(for: new.instance) }
        report.findings += try new.running { session in
            let lacks = MissingFeatures(source: source, new: new, session: session)
            return try lacks.onThisMember() + lacks.locks(after: instance.version)
                + (rehearses ? lacks.origins(after: instance.version) : [])
        }
        guard rehearses, report.obstacles.isEmpty else { return }
        try UpgradeRehearsal(instance: instance, source: source, new: new).run(&report)
    }

    /// Tries for a while, because a standby restarts by itself to load slot copies or to raise settings.
    private func readSource(upgradingTo major: Int) throws -> UpgradeSource {
        try Wait.run(.seconds(15), every: .milliseconds(500)) { _ in
            try? UpgradeSource(of: instance, upgradingTo: major)
        }
            ?? UpgradeSource(of: instance, upgradingTo: major)
    }

    private func newPrograms(of major: Int, in directory: String?) throws -> String {
        let present = instance.version.major
        guard major > present else {
            throw PostgresError.refused(
                "--to \(major)",
                "the data is already at PostgreSQL \(present): specify a later version to upgrade to")
        }
        var new = instance
        let programs = PostgresPrograms(major: major, directory: directory)
        new.binDirectory = try instance.find(programs, needing: Self.programs)
        try new.checkVersion()
        try new.checkWaitingCommits()
        return new.binDirectory
    }

    private func checkBackupProgram(for new: PostgresInstance) throws {
        var tool = new
        tool.backupProgram = instance.backupProgram
        try PgBackRest(tool, stanza: "").checkVersion()
    }

    private func checkRoom(for source: UpgradeSource) throws {
        let room = DiskRoom(
            at: Files.directory(of: instance.dataDirectory), beside: instance, limit: diskLimit)
        if let lack = try room.lack(of: 2 * source.catalogBytes + Self.spareBytes, for: "the upgrade check") {
            throw PostgresError.refused(lack, "free some disk space")
        }
    }

    /// The WAL of the old version can't be archived after the upgrade, so the archiver is tried now.
    private func archiveRefusals(_ source: UpgradeSource) throws -> [Finding] {
        guard source.archives, let failure = try RestoreMark(on: instance).failure else { return [] }
        let remedy = "fix WAL archiving first: the upgrade would lose the WAL that is not archived yet"
        return [Finding(.alarm, "archive", failure, remedy: remedy)]
    }
}
