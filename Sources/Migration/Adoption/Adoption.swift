internal import Platform
public import Postgres

/// Implements `matriarch adopt`, which prepares an existing data directory for the agent. With a primary's
/// data, this node then creates a new cluster. With a standby's data, it joins one
/// (docs/internals/migration.md: Adoption).
///
/// The initializer performs all checks and changes nothing, and `run` makes the changes. After a crash, the
/// adoption is simply run again from the start.
public struct Adoption {
    public private(set) var report = AdoptionReport()
    public let isStandby: Bool
    /// The system identifier of the data; nil if the control file cannot be read.
    public var systemIdentifier: UInt64? { try? ControlData.read(old).systemIdentifier }
    /// The port of the Postgres that is running in the data directory; nil if none is running.
    public private(set) var occupiedPort: Int?

    private let place: AdoptedDirectoryMove
    private let roles: AdoptedRoles
    private var server: PreAdoptionServer?
    private var manager: FormerHAManager?
    private var settings: AdoptedSettings?
    private var access: AdoptedAccessRules?

    private var old: PostgresInstance { place.old }
    /// Whether an earlier run has already completed every step except moving the data directory.
    private var isPrepared: Bool {
        Files.exists(old.adoptedMarker) && !SavedOriginalConfigFiles(old: old).isPending
    }

    /// Checks whether `directory` can be adopted, and stores the findings in `report`.
    ///
    /// - Parameter mayRun: Whether Postgres may still be running in the directory (`--stop`). If false, a
    ///   running Postgres is reported as an obstacle.
    public init(
        of directory: String, by instance: PostgresInstance, terms: AdoptionNodeSettings, mayRun: Bool
    ) {
        var old = instance
        old.dataDirectory = directory
        place = AdoptedDirectoryMove(instance: instance, old: old)
        roles = AdoptedRoles(old: old, terms: terms)
        isStandby = Files.exists(old.standbySignal)
        var report = AdoptionReport()
        if report.attempt({ try DataDirectory.check(old) }) != nil {
            do { try examine(terms, mayRun: mayRun, into: &report) } catch {
                report.obstacles.append("\(error)")
            }
        }
        self.report = report
    }

    private mutating func examine(
        _ terms: AdoptionNodeSettings, mayRun: Bool, into report: inout AdoptionReport
    )
        throws
    {
        report.obstacles += try place.obstacles() + place.linkObstacles()
        let server = try PreAdoptionServer(old, password: terms.operatorPassword)
        self.server = server
        if let pid = server.postmaster?.entry.pid, !mayRun || isPrepared {
            let other = mayRun ? "" : ", or add --stop"
            report.obstacles.append(
                "Postgres is running in the data directory (process \(pid)): stop it first\(other)")
        }
        _ = report.attempt { try checkState(isRunning: server.postmaster != nil) }
        if isPrepared { return }
        let settings = try AdoptedSettings(server, place)
        self.settings = settings
        let manager = try FormerHAManager(old: old, session: server.session, assigned: settings.assigned)
        self.manager = manager
        if let found = report.attempt(manager.obstacles) { report.obstacles += found }
        if server.postmaster != nil { occupiedPort = try settings.number("port") }
        report.obstacles += try settings.obstacles()
        let differences = try SettingDifferences(settings, terms, isStandby: isStandby)
        report.differences = try differences.all()
        report.lines += try differences.notes()
        if isStandby {
            report.lines += try standbyNotes()
        } else {
            let access = report.attempt { try AdoptedAccessRules(settings, terms) }
            access?.examine(into: &report)
            self.access = access
            try roles.examine(server, into: &report)
        }
        if server.postmaster != nil, server.session == nil {
            report.lines.append(
                "adopt can't log in as a superuser, but can continue. It will read the settings from "
                    + "the configuration files, and the shutdown may take longer. To let adopt log in, set "
                    + "PGUSER and PGPASSWORD")
        }
        report.lines += try manager.leftovers()
        AutostartCheck(server: server, settingsDirectory: Files.directory(of: settings.file)).examine(
            into: &report)
    }

    private func checkState(isRunning: Bool) throws {
        func refusal(_ text: String) -> PostgresError { .refused(old.dataDirectory, text) }
        let control = try ControlData.read(old)
        if isStandby { return }
        if control.wasRecovering || Files.exists(old.data("recovery.signal")) {
            throw refusal(
                "this data directory is in recovery but has no standby.signal: let Postgres finish "
                    + "the recovery, or make this server a standby")
        }
        if !isRunning, control.state != .shutDown {
            throw refusal(
                "Postgres did not stop cleanly: start Postgres in this directory, and then run adopt "
                    + "with --stop")
        }
    }

    private func standbyNotes() throws -> [String] {
        var notes = [
            "this standby gets the cluster's access rules, which come from the primary: its own pg_hba.conf "
                + "and pg_ident.conf are not read",
            "this standby will follow the cluster's primary. If the standby's WAL has diverged, pg_rewind "
                + "runs first",
        ]
        let control = try old.run("pg_controldata", ["-D", old.dataDirectory], timeout: .seconds(10))
        if control.contains(#/wal_log_hints setting: +off/#), control.contains(#/checksum version: +0/#) {
            notes.append(
                "this standby has neither data checksums nor wal_log_hints: pg_rewind can't be used. If "
                    + "this standby has diverged, it is cloned from scratch")
        }
        return notes
    }

    /// Stops Postgres if it is running, prepares the data directory for the agent, and moves the directory if
    /// necessary.
    ///
    /// - Returns: Messages for the operator that describe what was done.
    public func run() throws -> [String] {
        guard report.obstacles.isEmpty, let server else {
            throw PostgresError.refused(
                "adopting \(old.dataDirectory)", report.obstacles.joined(separator: "; "))
        }
        var notes: [String] = []
        if let settings {
            if !isStandby { try roles.make(by: server) }
            try server.stop()
            if let other = Postmaster.find(old) {
                throw PostgresError.refused(
                    old.dataDirectory,
                    "something has started Postgres again (process \(other.entry.pid)): first stop "
                        + "whatever started it, for example Patroni or a systemd unit")
            }
            if server.postmaster != nil { try checkState(isRunning: false) }
            notes = try prepare(settings, needsRole: !isStandby && server.session == nil)
        }
        try FormerHAManager.setFilesAside(in: old)
        if place.stays { return notes + ["\(old.dataDirectory) is ready for adoption, and was not moved"] }
        let target = try place.move(isStandby: isStandby)
        return notes + [
            "the data from \(old.dataDirectory) is now in \(target), and is ready for adoption by matriarchd"
        ]
    }

    private func prepare(_ settings: AdoptedSettings, needsRole: Bool) throws -> [String] {
        let originals = SavedOriginalConfigFiles(old: old)
        try originals.save()
        var notes: [String] = []
        do {
            try settings.write()
            try access?.write()
            try manager?.tidy()
            if needsRole { notes += try roles.createInSingleUserMode() }
            try Files.replaceDurably(old.adoptedMarker, isStandby ? PostgresInstance.adoptedStandbyMark : [])
        } catch {
            try originals.restore()
            throw PostgresError.refused(
                "\(error)",
                "adopt restored the original configuration files. Postgres is stopped, and can "
                    + "be started with its old settings")
        }
        let instance = place.instance
        return notes + [
            "the settings of \(settings.file) and of all files that it includes are now in "
                + "\(instance.data("postgresql.conf")); the replaced files are saved in "
                + "\(instance.data(try originals.keep()))"
        ]
    }
}
