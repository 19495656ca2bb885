internal import Platform
public import Supervision

/// The results of the checks before a major upgrade, from one member or merged from all members. The coding
/// keys appear in the output of `matriarch upgrade --json`.
public struct UpgradeCheckReport: Codable, Sendable {
    /// The problems that the checks found. A finding with the severity `alarm` prevents the upgrade.
    public var findings: [DiagnosticFinding]
    /// The estimated duration of the conversion in seconds, measured in a trial upgrade of the schema. It
    /// covers `pg_upgrade --link`, and packing and unpacking the catalogs. It is nil if no trial was run or
    /// the trial failed.
    public var seconds: Double?

    private enum CodingKeys: String, CodingKey {
        case findings
        case seconds = "pg_upgrade_seconds"
    }

    public init(findings: [DiagnosticFinding] = []) { self.findings = findings }

    public var obstacles: [DiagnosticFinding] { findings.filter { $0.severity == .alarm } }
}

/// Checks whether this member could be upgraded to a later PostgreSQL major version. The check runs while
/// Postgres keeps serving clients, and does not change the user's data (docs/internals/upgrade.md: Rehearsing
/// a major upgrade).
public struct UpgradeCheck: Sendable {
    public static let majors = PostgresVersion.supported

    /// The maximum number of findings in a report, and the maximum number of characters in a finding's text.
    /// With these limits, the report fits into one message between agents.
    private static let (mostFindings, longestText) = (50, 1500)
    /// The disk space, in bytes, that the check's two temporary data directories need in addition to their
    /// catalogs. It includes their WAL.
    private static let spareBytes: UInt64 = 384 << 20
    static let programs = [
        "postgres", "initdb", "pg_upgrade", "pg_dumpall", "psql", "vacuumdb", "pg_basebackup",
        "pg_controldata",
    ]

    private let instance: PostgresInstance
    private let hasBackups: Bool
    private let diskLimit: Int?

    /// Creates the check for the member's Postgres `instance`.
    ///
    /// - Parameter diskLimit: The cluster's `disk_read_only_at`, in percent. The check's temporary files must
    ///   not fill the disk up to that limit.
    public init(_ instance: PostgresInstance, hasBackups: Bool = false, diskLimit: Int? = nil) {
        (self.instance, self.hasBackups, self.diskLimit) = (instance, hasBackups, diskLimit)
    }

    var place: ScratchDirectory { ScratchDirectory(.rehearsal, beside: instance) }

    /// Whether the check's temporary directory exists. Unless a check is running, this means that the agent
    /// exited in the middle of a check.
    public var hasLeftovers: Bool { Files.exists(place.directory) }

    public func removeLeftovers() throws { try place.remove() }

    /// Runs the check for a member of a standby cluster. Such a member is cloned again instead of being
    /// converted, so the check only verifies that the new version's programs are installed.
    public func runForClone(to major: Int, programs directory: String?) -> UpgradeCheckReport {
        let programs = PostgresPrograms(major: major, directory: directory)
        do {
            _ = try instance.find(programs, needing: ["postgres", "pg_basebackup", "pg_controldata"])
        } catch {
            return UpgradeCheckReport(findings: [DiagnosticFinding(.alarm, "upgrade", "\(error)")])
        }
        return UpgradeCheckReport()
    }

    /// Runs all checks for an upgrade to the version `major`. This call blocks, and so must not run on the
    /// agent's control thread.
    ///
    /// - Parameters:
    ///   - directory: The bin directory of the new version. If it is nil, the new programs are searched for
    ///     next to the current ones.
    ///   - rehearses: Whether to also run `pg_upgrade` on a copy of the schema. One member does that for the
    ///     whole cluster.
    public func run(to major: Int, programs directory: String?, rehearses: Bool) -> UpgradeCheckReport {
        var report = UpgradeCheckReport()
        do { try examine(major, directory, rehearses: rehearses, &report) } catch {
            report.findings.append(DiagnosticFinding(.alarm, "upgrade", "\(error)"))
        }
        do { try removeLeftovers() } catch {
            report.findings.append(
                DiagnosticFinding(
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

    private func examine(
        _ major: Int, _ directory: String?, rehearses: Bool, _ report: inout UpgradeCheckReport
    )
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

    /// Reads the properties of the running Postgres that matter for the upgrade. It retries for 15 seconds,
    /// because the agent may be restarting a standby to load copies of logical slots or to raise settings.
    private func readSource(upgradingTo major: Int) throws -> OldClusterProperties {
        try ProgressTimeout.run(.seconds(15), every: .milliseconds(500)) { _ in
            try? OldClusterProperties(of: instance, upgradingTo: major)
        }
            ?? OldClusterProperties(of: instance, upgradingTo: major)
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

    private func checkRoom(for source: OldClusterProperties) throws {
        let room = DiskSpaceBudget(
            at: Files.directory(of: instance.dataDirectory), beside: instance, limit: diskLimit)
        if let lack = try room.lack(of: 2 * source.catalogBytes + Self.spareBytes, for: "the upgrade check") {
            throw PostgresError.refused(lack, "free some disk space")
        }
    }

    /// Tests WAL archiving by archiving a segment, and returns an alarm if that fails. WAL of the old version
    /// that is still unarchived at the upgrade could never be archived afterwards.
    private func archiveRefusals(_ source: OldClusterProperties) throws -> [DiagnosticFinding] {
        guard source.archives, let failure = try CurrentRestorePoint(on: instance).failure else { return [] }
        let remedy = "fix WAL archiving first: the upgrade would lose the WAL that is not archived yet"
        return [DiagnosticFinding(.alarm, "archive", failure, remedy: remedy)]
    }
}
