internal import Consensus
internal import Platform
internal import Supervision

/// The checks `start` and `programs`: Postgres would start with its files as they are now, and the programs
/// that run are the installed ones. Both take a process, so they are repeated when a file has changed.
struct StartProof {
    /// For what no stamp shows, such as a system library that Postgres needs.
    private static let interval = Duration.seconds(900)
    private static let intervalWhileFailing = Duration.seconds(20)

    private var stamps: [String: Files.Stamp?] = [:]
    private var settings: [ServerFacts.Setting] = []
    private var dueAt: Int64 = 0
    /// Postgres' own error, or else why the trial server gave no verdict.
    private var outcome = Result<String?, any Error>.success(nil)
    /// What `postgres --version` prints; nil when it does not run.
    private var installed: String?

    var haveFilesChanged: Bool { stamps.contains { Files.stamp($0.key) != $0.value } }

    mutating func forget() { dueAt = 0 }

    /// - Parameter server: nil when Postgres takes no session.
    mutating func run(
        _ server: ServerFacts?, on member: MemberID, at instance: PostgresInstance,
        _ report: inout ReadinessReport
    ) {
        // The agent writes these anew before each start, and at each failover.
        let own = [ManagedSettings.fileName, "matriarch_upstream.conf", SlotRecord.fileName].map(
            instance.data)
        let settings = server?.inFiles.filter { !own.contains($0.origin) } ?? settings
        if Deadline.isPast(dueAt) || haveFilesChanged || settings != self.settings {
            let paths =
                Self.paths(settings, at: instance) + (server?.libraryDirectories ?? Array(stamps.keys))
            stamps = Dictionary(paths.map { ($0, Files.stamp($0)) }) { $1 }
            self.settings = settings
            outcome = Result { try DryStart(TrialServer(instance)).failure() }
            installed = try? instance.run("postgres", ["--version"], limit: 10).trimmingBlanks
            dueAt = Deadline.after(fault(on: member) == nil ? Self.interval : Self.intervalWhileFailing)
        }
        report.conclude(
            .start, fault(on: member).map { [$0] } ?? [],
            otherwise: "Postgres would start with its files as they are")
        guard let running = server?.version, let installed else { return }
        let version = installed.firstRange(of: "(PostgreSQL) ").map { installed[$0.upperBound...] } ?? ""
        let fault = ReadinessFault(
            .programs,
            "PostgreSQL \(version) is installed, but \(running) runs, and may fail to load its libraries",
            remedy: "`matriarch restart \(member)`", restartMends: true)
        report.conclude(
            .programs, version == running ? [] : [fault],
            otherwise: "the installed PostgreSQL \(running) runs")
    }

    private func fault(on member: MemberID) -> ReadinessFault? {
        switch outcome {
        case .success(let objection):
            let remedy = "correct that on \(member) before Postgres is restarted"
            return objection.map { ReadinessFault(.start, "Postgres would not start: \($0)", remedy: remedy) }
        case .failure(let error):
            return ReadinessFault(
                .start, "the next start of Postgres could not be tried: \(error)",
                remedy: "see that \(member) has room in runtime_directory, memory and processes left")
        }
    }

    /// The files that a start reads, and the directories in which a new one would count.
    private static func paths(_ settings: [ServerFacts.Setting], at instance: PostgresInstance) -> [String] {
        let sources = settings.map(\.origin).filter { !$0.isEmpty }
        let directories = sources.map(Files.directory).filter { $0 != instance.dataDirectory }
        let named = settings.filter {
            $0.name.hasPrefix("ssl_") && ($0.name.hasSuffix("_file") || $0.name.hasSuffix("_dir"))
        }
        .map(\.value).filter { !$0.isEmpty }.map { $0.hasPrefix("/") ? $0 : instance.data($0) }
        let usual = ["postgresql.conf", "postgresql.auto.conf", ClusterSettingsFile.name].map(instance.data)
        return sources + directories + named + usual
            + [instance.program("postgres"), AccessRules.hbaFile(instance), AccessRules.identFile(instance)]
    }
}
