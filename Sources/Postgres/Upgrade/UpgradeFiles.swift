internal import Platform
internal import Supervision

/// Manages the directory `<data_directory>.upgrade`, in which a member builds the data directory for the new
/// major version and records the progress of the upgrade (docs/internals/upgrade.md: Files of an upgrade).
struct UpgradeFiles {
    let instance: PostgresInstance

    /// The contents of the file `stage`, which records how far the upgrade has progressed on this member. The
    /// file is replaced durably before a step that changes the old data begins, so that the agent can recover
    /// after a crash.
    struct ProgressRecord {
        var stage: UpgradeFileState
        /// The system identifier of the old data. It is stored here because pg_upgrade renames the old data's
        /// control file.
        let formerSystem: UInt64
        /// The bin directory of the new Postgres version.
        let programs: String
    }

    var place: ScratchDirectory { ScratchDirectory(.upgrade, beside: instance) }
    var newData: String { place.directory + "/new" }
    /// The directory that holds only the configuration files with which pg_upgrade starts the old server.
    var oldSettings: String { place.directory + "/old" }
    /// The directory with the files of the `CatalogArchive`. The primary creates those files there, and a
    /// standby downloads them to the same place.
    var catalogArchive: String { place.directory + "/parcel" }
    /// The path of an empty file that exists only if the old version archives its WAL.
    var archiveMarker: String { place.directory + "/archives" }
    private var recordFile: String { place.directory + "/stage" }
    /// The path of the file that holds pg_upgrade's warnings, one on each line.
    private var warningsFile: String { place.directory + "/warnings" }

    /// Reads the upgrade's progress from the file `stage`; returns nil if that file does not exist.
    func record() throws -> ProgressRecord? {
        guard try Files.isPresent(recordFile) else { return nil }
        let lines = try Files.readText(recordFile).split(separator: "\n").map(String.init)
        guard lines.count == 6, let major = Int(lines[1]),
            let step = UpgradeFileState.Step(rawValue: lines[2]),
            let former = UInt64(lines[4])
        else {
            throw PostgresError.refused(
                "reading \(recordFile)",
                "the file is damaged. Do not delete \(place.directory), which may hold the only "
                    + "copy of the upgraded data. If no other member is the primary, leave that "
                    + "directory in place. Otherwise rename it, then run `matriarch reinit`")
        }
        var stage = UpgradeFileState(id: lines[0], major: major, step: step, system: UInt64(lines[3]))
        if step == .converted, try Files.isPresent(warningsFile) {
            stage.warnings = try Files.readText(warningsFile).split(separator: "\n").map(String.init)
        }
        return ProgressRecord(stage: stage, formerSystem: former, programs: lines[5])
    }

    /// Whether the next shutdown must archive all WAL. This is the case if WAL is being archived and the next
    /// shutdown is the last before pg_upgrade, after which the old version's WAL can't be archived any more.
    var needsAllWALArchived: Bool { Files.exists(archiveMarker) && (try? record())?.stage.step == .prepared }

    /// Saves pg_upgrade's warnings. `record()` includes them in its result while the upgrade is at the step
    /// `converted`.
    func keep(warnings: [String]) throws {
        guard !warnings.isEmpty else { return }
        try Files.replaceDurably(warningsFile, Array(warnings.map { $0 + "\n" }.joined().utf8))
    }

    /// Reads the progress of the upgrade `plan`; returns nil if there is no record, or if the record belongs
    /// to a different upgrade.
    func record(of plan: UpgradeStepPlan) throws -> ProgressRecord? {
        try record().flatMap { $0.stage.id == plan.id ? $0 : nil }
    }

    func advance(_ record: inout ProgressRecord, to step: UpgradeFileState.Step) throws {
        record.stage.step = step
        let stage = record.stage
        let lines = [
            stage.id, String(stage.major), step.rawValue, stage.system.map(String.init) ?? "-",
            String(record.formerSystem), record.programs,
        ]
        try Files.replaceDurably(recordFile, Array((lines.joined(separator: "\n") + "\n").utf8))
    }

    /// Creates a fresh upgrade directory, and records that the upgrade has begun. It also removes the
    /// previous data directory that was kept after a clone, because the old version's data will be moved to
    /// that path.
    func begin(_ plan: UpgradeStepPlan, on control: ControlData, needing names: [String]) throws
        -> ProgressRecord
    {
        let programs = try instance.find(plan.programs, needing: names)
        try discard()
        if let name = try otherNames().first {
            throw PostgresError.refused(
                "the upgrade needs \(place.directory) to be empty, but it already contains \"\(name)\"",
                "move \(place.directory)/\(name) elsewhere")
        }
        let previous = PreviousDataDirectory(instance: instance)
        if DamageRecord.of(instance).isCloneUnchecked {
            try previous.keep(
                because: "its replacement was not fully checked for damaged pages before the major "
                    + "upgrade. Keep the old directory until you are sure that the current data is "
                    + "undamaged")
        }
        try previous.remove(version: DataDirectory.version(instance))
        // Refuse if a tablespace already has a directory for the new version. That directory might belong to
        // another server, and the cleanup after an upgrade would delete it, because the cleanup selects by
        // version.
        for space in try Tablespace.linked(from: instance.dataDirectory) {
            guard let held = try Tablespace.contents(space.path, version: String(plan.programs.major)).first
            else { continue }
            throw PostgresError.refused(
                "the tablespace \(space.path) already contains \(held)",
                "move \(held) away if no server uses it")
        }
        try Files.makeDirectories(place.directory, mode: 0o700)
        var record = ProgressRecord(
            stage: UpgradeFileState(id: plan.id, major: plan.programs.major, step: .begun),
            formerSystem: control.systemIdentifier, programs: programs)
        try advance(&record, to: .begun)
        return record
    }

    /// Removes the upgrade directory. It also removes the files elsewhere, such as in tablespaces, that
    /// belong to the Postgres version that is not in use. A directory without a `stage` file was not created
    /// by the agent, and is left alone.
    func discard() throws {
        guard let stage = try record()?.stage else { return }
        guard !stage.step.barsOldData else {
            throw PostgresError.refused(
                "removing \(place.directory)",
                "these files are still needed, because pg_upgrade has "
                    + "started on this member and the upgrade is neither finished nor rolled back")
        }
        try place.endProcesses()
        let (version, previous) = (
            try? DataDirectory.version(instance), PreviousDataDirectory(instance: instance)
        )
        // If the new data was installed but its version can't be read, assume that the data directory still
        // holds the new version. The new version's tablespace files must then be kept.
        let isUnknown = version == nil && stage.step == .installed && !DataDirectory.isAbsent(instance)
        if version != String(stage.major), !isUnknown {
            let directories = [newData, instance.dataDirectory, instance.previousDirectory]
            for space in try directories.flatMap(Tablespace.linked) { try space.remove(String(stage.major)) }
        } else if let version, stage.step == .installed, previous.version != version {
            try previous.remove(version: version)
        }
        // The `stage` file is removed last, so that an agent that crashes in between still recognizes the
        // directory and finishes the cleanup.
        for name in try otherNames() { try Files.removeTree("\(place.directory)/\(name)") }
        try place.remove()
    }

    /// Returns the names of the entries in the upgrade directory, except for the file `stage` and its
    /// temporary file.
    private func otherNames() throws -> [String] {
        guard try Files.isPresent(place.directory) else { return [] }
        return try Files.list(place.directory).filter { !$0.contains("stage") }
    }

    /// Flushes the new data to disk by syncing the file systems that hold it, which is faster than an fsync
    /// of each file.
    func flush() throws {
        let paths = try [newData] + Tablespace.linked(from: newData).map(\.path)
        try Self.run("/bin/sync", ["--file-system"] + paths)
    }

    /// Runs a program such as `tar`, and throws if it fails. There is no timeout, because the alarm
    /// `work-stalled` reports a program that hangs.
    static func run(_ program: String, _ arguments: [String]) throws {
        let environment = ["PATH": "/usr/bin:/bin", "LC_ALL": "C"]
        let (exit, _, error) = try ChildProcess.run(
            program, arguments, environment: environment, until: .never)
        guard exit.isSuccess else {
            throw PostgresError.refused(program, "\(exit): \(PostgresInstance.errorLines(error))")
        }
    }
}
