internal import Config
internal import Consensus
internal import Platform
internal import Supervision

/// Runs two readiness checks. `start` tests whether Postgres would start with its current configuration
/// files, by starting a temporary *trial server* with them. `programs` tests whether the running Postgres is
/// the installed version.
///
/// Both checks have to start a process. Their results are therefore cached until a file changes or a long
/// interval has passed.
struct StartCheck {
    /// The time after which the checks are repeated even if no watched file has changed. This catches other
    /// changes, such as the removal of a system library that Postgres needs.
    private static let interval = Duration.seconds(900)
    private static let intervalWhileFailing = Duration.seconds(20)
    /// For this long after a successful start of the real Postgres, that start overrules an error from the
    /// trial server.
    private static let freshness = Duration.seconds(60)

    private var stamps: [String: Files.FileVersionStamp?] = [:]
    private var settings: [ServerConfiguration.Setting] = []
    private var dueAt = Instant.zero
    /// The result of the last trial start. A success holds the error message of the trial server, or nil if
    /// the server started. A failure means that the trial itself could not be carried out.
    private var outcome = Result<String?, any Error>.success(nil)
    /// The output of `postgres --version` for the installed programs; nil if that command fails.
    private var installed: String?

    var haveFilesChanged: Bool { stamps.contains { Files.stamp($0.key) != $0.value } }

    mutating func forget() { dueAt = .zero }

    /// Runs both checks, or reuses their cached results, and adds the results to `report`.
    ///
    /// - Parameter server: The values read from the running Postgres, or nil if Postgres accepts no session.
    mutating func run(
        _ server: ServerConfiguration?, on member: MemberID, at instance: PostgresInstance,
        _ report: inout ReadinessReport
    ) {
        // The agent's own files are not watched, because the agent rewrites them before each start and at
        // each failover.
        let own = [ManagedSettings.fileName, "matriarch_upstream.conf", SlotCopyRegistry.fileName].map(
            instance.data)
        let settings = server?.inFiles.filter { !own.contains($0.origin) } ?? settings
        let paths = Self.paths(settings, at: instance) + (server?.libraryDirectories ?? Array(stamps.keys))
        // The set of paths is compared too. A major upgrade changes none of the watched files, but it
        // switches to a `postgres` program at another path.
        let areOtherFiles = Set(paths) != Set(stamps.keys)
        if dueAt.isPast || haveFilesChanged || areOtherFiles || settings != self.settings {
            stamps = Dictionary(paths.map { ($0, Files.stamp($0)) }) { $1 }
            self.settings = settings
            outcome = Result { try refusal(at: instance) }
            installed = try? instance.run("postgres", ["--version"], timeout: .seconds(10)).trimmed
            dueAt = Deadline.after(fault(on: member) == nil ? Self.interval : Self.intervalWhileFailing)
        }
        report.conclude(
            .start, fault(on: member).map { [$0] } ?? [],
            otherwise: "Postgres would start with its current configuration files")
        guard let running = server?.version else { return }
        guard let installed else {
            dueAt = min(dueAt, .after(Self.intervalWhileFailing))
            let reason =
                "the installed PostgreSQL programs could not be checked: "
                + "`\(instance.program("postgres")) --version` fails"
            return report.faults.append(
                ReadinessFault(.programs, reason, remedy: "reinstall the PostgreSQL packages"))
        }
        let version = installed.firstRange(of: "(PostgreSQL) ").map { installed[$0.upperBound...] } ?? ""
        let fault = ReadinessFault(
            .programs,
            "PostgreSQL \(version) is installed, but version \(running) is still running and may fail to "
                + "load its libraries",
            remedy: "`matriarch restart \(member)`", restartRepairs: true)
        report.conclude(
            .programs, version == running ? [] : [fault],
            otherwise: "the running PostgreSQL \(running) is the installed version")
    }

    /// Starts a trial server, and returns its error message. Returns nil if the server starts, or if the
    /// error is known to be false.
    ///
    /// A trial server is small and runs in the agent's sandbox, so it may fail where the real Postgres does
    /// not. If it fails with the same files with which Postgres has just started, its error is saved in a
    /// file and is ignored from then on.
    private func refusal(at instance: PostgresInstance) throws -> String? {
        guard let failure = try StartupDryRun(TrialServer(instance)).failure() else { return nil }
        let record = instance.runtimeDirectory + "/disproved-objection"
        if hasJustStartedWithTheseFiles(instance) { try Files.replace(record, failure) }
        return (try? Files.readText(record)) == failure ? nil : failure
    }

    private func hasJustStartedWithTheseFiles(_ instance: PostgresInstance) -> Bool {
        // Postgres writes `postmaster.opts` at each start, so that file's timestamp gives the time of the
        // start. The process's `startTime` is in hundredths of a second since boot.
        guard let start = Files.stamp(instance.data("postmaster.opts")),
            let postmaster = Postmaster.find(instance),
            (Instant.zero + .milliseconds(postmaster.entry.startTime) * 10).elapsed < Self.freshness
        else { return false }
        let rules = [AccessFileGenerator.hbaFile(instance), AccessFileGenerator.identFile(instance)]
        // The files' timestamps are read again, because the trial server may have read an edit that was made
        // after `stamps` was filled.
        return stamps.keys.allSatisfy { path in
            rules.contains(path) || Files.stamp(path).map { $0.changed <= start.changed } ?? false
        }
    }

    private func fault(on member: MemberID) -> ReadinessFault? {
        switch outcome {
        case .success(let refusal):
            let remedy = "fix this error on \(member) before Postgres is restarted"
            return refusal.map {
                ReadinessFault(.start, "a trial start of Postgres found an error: \($0)", remedy: remedy)
            }
        case .failure(let error):
            return ReadinessFault(
                .start, "the agent could not test whether Postgres would start: \(error)",
                remedy:
                    "check that \(member) has free memory, has free space in runtime_directory, and can "
                    + "start more processes"
            )
        }
    }

    /// Returns the paths to watch for changes: the files that Postgres reads when it starts, and the
    /// directories in which a new configuration file could take effect.
    private static func paths(_ settings: [ServerConfiguration.Setting], at instance: PostgresInstance)
        -> [String]
    {
        let sources = settings.map(\.origin).filter { !$0.isEmpty }
        let busy = [instance.dataDirectory, instance.runtimeDirectory]
        let directories = sources.map(Files.directory).filter { !busy.contains($0) }
        let named = settings.filter {
            $0.name.hasPrefix("ssl_") && ($0.name.hasSuffix("_file") || $0.name.hasSuffix("_dir"))
        }
        .map(\.value).filter { !$0.isEmpty }.map(instance.absolute)
        let usual = ["postgresql.conf", "postgresql.auto.conf", ClusterSettingsFile.name].map(instance.data)
            .filter(Files.exists)
        return sources + directories + named + usual
            + [
                instance.program("postgres"), AccessFileGenerator.hbaFile(instance),
                AccessFileGenerator.identFile(instance),
            ]
    }
}
