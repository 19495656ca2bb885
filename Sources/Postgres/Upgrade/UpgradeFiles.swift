internal import Platform
internal import Supervision

/// The directory `<data_directory>.upgrade`, in which a member builds the data of the new major version
/// (docs/internals/upgrade.md: Files of an upgrade).
struct UpgradeFiles {
    let instance: PostgresInstance

    /// The file `stage`, which is replaced durably before each step that it announces.
    struct Record {
        var stage: UpgradeStage
        /// The system identifier of the old data, whose control file pg_upgrade renames.
        let formerSystem: UInt64
        /// The directory of the new programs.
        let programs: String
    }

    var place: ScratchPlace { ScratchPlace(.upgrade, beside: instance) }
    var newData: String { place.directory + "/new" }
    /// Holds nothing but the settings with which pg_upgrade starts the old data.
    var oldSettings: String { place.directory + "/old" }
    /// What the primary has packed for the standbys, or what a standby has fetched.
    var catalogArchive: String { place.directory + "/parcel" }
    /// Exists if the old version archives its WAL.
    var archiveMarker: String { place.directory + "/archives" }
    private var recordFile: String { place.directory + "/stage" }
    /// Has a line for each warning of pg_upgrade.
    private var warningsFile: String { place.directory + "/warnings" }

    /// Nil when there is none.
    func record() throws -> Record? {
        guard Files.exists(recordFile) else { return nil }
        let lines = try Files.readText(recordFile).split(separator: "\n").map(String.init)
        guard lines.count == 6, let major = Int(lines[1]), let step = UpgradeStage.Step(rawValue: lines[2]),
            let former = UInt64(lines[4])
        else {
            throw PostgresError.refused(
                "reading \(recordFile)",
                "the file is damaged. Do not delete \(place.directory), which may hold the only "
                    + "copy of the upgraded data. If no other member is the primary, leave that "
                    + "directory in place. Otherwise rename it, then run `matriarch reinit`")
        }
        var stage = UpgradeStage(id: lines[0], major: major, step: step, system: UInt64(lines[3]))
        if step == .converted, Files.exists(warningsFile) {
            stage.warnings = try Files.readText(warningsFile).split(separator: "\n").map(String.init)
        }
        return Record(stage: stage, formerSystem: former, programs: lines[5])
    }

    /// Whether the next stop is the old version's last, so that its WAL can't be archived afterwards.
    var needsAllWALArchived: Bool { Files.exists(archiveMarker) && (try? record())?.stage.step == .prepared }

    /// Makes the warnings part of the stage `converted`.
    func keep(warnings: [String]) throws {
        guard !warnings.isEmpty else { return }
        try Files.replaceDurably(warningsFile, Array(warnings.map { $0 + "\n" }.joined().utf8))
    }

    /// Nil when the files are another upgrade's.
    func record(of plan: UpgradePlan) throws -> Record? {
        try record().flatMap { $0.stage.id == plan.id ? $0 : nil }
    }

    func advance(_ record: inout Record, to step: UpgradeStage.Step) throws {
        record.stage.step = step
        let stage = record.stage
        let lines = [
            stage.id, String(stage.major), step.rawValue, stage.system.map(String.init) ?? "-",
            String(record.formerSystem), record.programs,
        ]
        try Files.replaceDurably(recordFile, Array((lines.joined(separator: "\n") + "\n").utf8))
    }

    /// Makes the directory anew. Data that a clone replaced goes too, because the old data needs its place.
    func begin(_ plan: UpgradePlan, on control: ControlData, needing names: [String]) throws -> Record {
        let programs = try instance.find(plan.programs, needing: names)
        try discard()
        if let name = try otherNames().first {
            throw PostgresError.refused(
                "the upgrade needs \(place.directory) to be empty, but it already contains \"\(name)\"",
                "move \(place.directory)/\(name) elsewhere")
        }
        let previous = PreviousData(instance: instance)
        if DamageRecord.of(instance).isCloneUnchecked {
            try previous.keep(
                because: "its replacement was not fully checked for damaged pages before the major "
                    + "upgrade. Keep the old directory until you are sure that the current data is "
                    + "undamaged")
        }
        try previous.remove(version: DataDirectory.version(instance))
        // The leftovers of an upgrade are removed by their version, so another server's must not be there.
        for space in try Tablespace.linked(from: instance.dataDirectory) {
            guard let held = try Tablespace.contents(space.path, version: String(plan.programs.major)).first
            else { continue }
            throw PostgresError.refused(
                "the tablespace \(space.path) already contains \(held)",
                "move \(held) away if no server uses it")
        }
        try Files.makeDirectories(place.directory, mode: 0o700)
        var record = Record(
            stage: UpgradeStage(id: plan.id, major: plan.programs.major, step: .begun),
            formerSystem: control.systemIdentifier, programs: programs)
        try advance(&record, to: .begun)
        return record
    }

    /// Removes the directory, and what the data that is not in use has elsewhere. A directory without a
    /// record is not the agent's, and stays.
    func discard() throws {
        guard let stage = try record()?.stage else { return }
        guard !stage.step.barsOldData else {
            throw PostgresError.refused(
                "removing \(place.directory)",
                "these files are still needed, because pg_upgrade has "
                    + "started on this member and the upgrade is neither finished nor rolled back")
        }
        try place.endProcesses()
        let (version, previous) = (try? DataDirectory.version(instance), PreviousData(instance: instance))
        // Installed data whose version can't be read is presumably still the new one.
        let isUnknown = version == nil && stage.step == .installed && !DataDirectory.isAbsent(instance)
        if version != String(stage.major), !isUnknown {
            let directories = [newData, instance.dataDirectory, instance.previousDirectory]
            for space in try directories.flatMap(Tablespace.linked) { try space.remove(String(stage.major)) }
        } else if let version, stage.step == .installed, previous.version != version {
            try previous.remove(version: version)
        }
        // The record goes last, so that an agent which ends meanwhile finds the rest.
        for name in try otherNames() { try Files.removeTree("\(place.directory)/\(name)") }
        try place.remove()
    }

    /// What the directory holds besides the record and its temporary file.
    private func otherNames() throws -> [String] {
        guard Files.exists(place.directory) else { return [] }
        return try Files.list(place.directory).filter { !$0.contains("stage") }
    }

    /// Flushes the file systems of the new data. That is quicker than a flush of each file.
    func flush() throws {
        let paths = try [newData] + Tablespace.linked(from: newData).map(\.path)
        try Self.run("/bin/sync", ["--file-system"] + paths)
    }

    /// Has no timeout: the alarm `work-stalled` tells of a program that hangs.
    static func run(_ program: String, _ arguments: [String]) throws {
        let environment = ["PATH": "/usr/bin:/bin", "LC_ALL": "C"]
        let (exit, _, error) = try ChildProcess.run(
            program, arguments, environment: environment, until: .never)
        guard exit.isSuccess else {
            throw PostgresError.refused(program, "\(exit): \(PostgresInstance.errorLines(error))")
        }
    }
}
