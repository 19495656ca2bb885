internal import Config
internal import Consensus
internal import Platform
internal import Supervision

/// The checks `start` and `programs`: Postgres would start with its files as they are now, and the programs
/// that run are the installed ones. Both take a process, so they are repeated when a file has changed.
struct StartCheck {
    /// For what no stamp shows, such as a system library that Postgres needs.
    private static let interval = Duration.seconds(900)
    private static let intervalWhileFailing = Duration.seconds(20)
    /// For so long a start that has succeeded says more than a trial.
    private static let freshness = Duration.seconds(60)

    private var stamps: [String: Files.Stamp?] = [:]
    private var settings: [ServerFacts.Setting] = []
    private var dueAt = Instant.zero
    /// Postgres' own error, or else why the trial server gave no verdict.
    private var outcome = Result<String?, any Error>.success(nil)
    /// What `postgres --version` prints; nil when it does not run.
    private var installed: String?

    var haveFilesChanged: Bool { stamps.contains { Files.stamp($0.key) != $0.value } }

    mutating func forget() { dueAt = .zero }

    /// - Parameter server: nil when Postgres takes no session.
    mutating func run(
        _ server: ServerFacts?, on member: MemberID, at instance: PostgresInstance,
        _ report: inout ReadinessReport
    ) {
        // The agent writes these anew before each start, and at each failover.
        let own = [ManagedSettings.fileName, "matriarch_upstream.conf", SlotRecord.fileName].map(
            instance.data)
        let settings = server?.inFiles.filter { !own.contains($0.origin) } ?? settings
        let paths = Self.paths(settings, at: instance) + (server?.libraryDirectories ?? Array(stamps.keys))
        // A major upgrade changes none of these files, but names other programs.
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

    /// A trial server is small and runs in the agent's sandbox, so it may fail where Postgres does not. An
    /// error that it has with the files of a start that has just succeeded is recorded, and does not count.
    private func refusal(at instance: PostgresInstance) throws -> String? {
        guard let failure = try DryStart(TrialServer(instance)).failure() else { return nil }
        let record = instance.runtimeDirectory + "/disproved-objection"
        if hasJustStartedWithTheseFiles(instance) { try Files.replace(record, failure) }
        return (try? Files.readText(record)) == failure ? nil : failure
    }

    private func hasJustStartedWithTheseFiles(_ instance: PostgresInstance) -> Bool {
        // Each postmaster writes this file at its start. Its start time is in hundredths of a second.
        guard let start = Files.stamp(instance.data("postmaster.opts")),
            let postmaster = Postmaster.find(instance),
            (Instant.zero + .milliseconds(postmaster.entry.startTime) * 10).elapsed < Self.freshness
        else { return false }
        let rules = [AccessRules.hbaFile(instance), AccessRules.identFile(instance)]
        // Stamped anew: the trial may have read an edit that came after the stamps were taken.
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

    /// The files that a start reads, and the directories in which a new one would count.
    private static func paths(_ settings: [ServerFacts.Setting], at instance: PostgresInstance) -> [String] {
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
            + [instance.program("postgres"), AccessRules.hbaFile(instance), AccessRules.identFile(instance)]
    }
}
