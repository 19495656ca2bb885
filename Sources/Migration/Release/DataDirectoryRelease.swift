internal import Platform
public import Postgres
internal import Supervision

/// Converts a member's data directory into one that runs as a plain Postgres without Matriarch, for
/// `matriarch release` (docs/internals/migration.md: Releasing the data).
///
/// All new files are written to a staging directory before the first existing file is changed. A run that is
/// repeated after a crash at any step therefore has the same result.
public struct DataDirectoryRelease {
    private let member: ReleasedMember

    private var instance: PostgresInstance { member.instance }

    /// The name of the file with the notes for the operator. The file is put into the data directory last, so
    /// its presence shows that the release is complete.
    private static let noteName = "RELEASED"
    private static let agentFiles = [
        ManagedSettings.fileName, ClusterSettingsFile.name, ClusterSettingsFile.provenName,
        "matriarch_upstream.conf", SlotCopyRegistry.fileName, SettingOverrides.fileName,
        "matriarch_ident.conf",
        "matriarch_hba.conf", "matriarch.founding", "matriarch.adopted", PreservedAdoptedSettings.fileName,
        TuningFile.name,
    ]

    public init(_ member: ReleasedMember) { self.member = member }

    /// An unused path for the directory in which the previous configuration files are saved. A run that is
    /// repeated after a crash must be given the same path as the first run.
    public var unusedSavedFilesDirectory: String {
        get throws { try Files.unusedName(instance.data("before-release")) }
    }

    /// Returns the notes that the release would show to the operator, without changing anything.
    public func preview() throws -> [String] {
        try DataDirectory.checkForStart(instance)
        return try ReleasedFiles(member).notes
    }

    /// Converts the data directory, and saves the previous configuration files in `kept`. Postgres must be
    /// stopped, unless an earlier run has already completed.
    ///
    /// - Returns: The notes for the operator.
    public func run(keepingIn kept: String) throws -> [String] {
        if instance.hasReleaseNote, Files.exists(kept) { return try instance.releaseNotes() }
        if let running = Postmaster.find(instance) {
            throw PostgresError.refused(
                "releasing \(instance.dataDirectory)",
                "Postgres is running in this directory (process \(running.entry.pid)): stop it first")
        }
        if !member.staysPrimary { try Files.replaceDurably(instance.standbySignal, []) }
        if !Files.exists(kept) { try prepare(kept) }
        try dropSlots()
        let staged = kept + "/new"
        for name in try Files.list(staged) where name != Self.noteName {
            try install("\(staged)/\(name)", as: instance.data(name))
        }
        try removeAgentFiles()
        if member.staysPrimary { try Files.removeDurably(instance.standbySignal) }
        try Files.renameDurably("\(staged)/\(Self.noteName)", to: instance.data(Self.noteName))
        try PostgresFiles.removeIfEmpty(staged)
        return try instance.releaseNotes()
    }

    /// Copies the previous configuration files to the directory `kept`, and writes the new files into its
    /// subdirectory `new`.
    private func prepare(_ kept: String) throws {
        try DataDirectory.checkForStart(instance)
        let files = try ReleasedFiles(member)
        if let policy = member.document.backup {
            try ReleasedSettings(member: member).backupTool?.write(policy)
        }
        let unfinished = kept + ".unfinished"
        try Files.removeTree(unfinished)
        try Files.makeDirectories(unfinished + "/new", mode: 0o700)
        for name in files.contents.keys + Self.agentFiles where Files.size(of: instance.data(name)) != nil {
            try Files.copyDurably(instance.data(name), to: "\(unfinished)/\(name)")
        }
        for (name, bytes) in files.contents { try Files.replaceDurably("\(unfinished)/new/\(name)", bytes) }
        let notes = files.notes + ["The previous configuration files are saved in \(kept)"]
        try Files.replaceDurably(
            "\(unfinished)/new/\(Self.noteName)", Array(AccessFileGenerator.text(notes).utf8))
        try Files.syncDirectory(unfinished)
        try Files.renameDurably(unfinished, to: kept)
    }

    /// Installs a staged file at `path`. An existing `.conf` file keeps its mode, and stays a symbolic link
    /// if it is one. Other files, such as those with a key or a password, get mode 0600.
    private func install(_ staged: String, as path: String) throws {
        let bytes = try Files.readAll(staged, limit: 32 << 20)
        if path.hasSuffix(".conf"), Files.size(of: path) != nil {
            try Files.rewrite(path, bytes)
        } else {
            try Files.replaceDurably(path, bytes)
        }
        try Files.removeDurably(staged)
    }

    private func dropSlots() throws {
        for slot in try ReleasedFiles.unusedSlots(of: member) {
            try PreviousManagerSlots(instance: instance).remove(slot.name)
        }
    }

    private func removeAgentFiles() throws {
        for name in Self.agentFiles + ["recovery.signal"] { try Files.removeDurably(instance.data(name)) }
        for path in PostgresInstance.adoptedAccessFiles(in: instance.dataDirectory) {
            try Files.removeDurably(path)
        }
        try SlotFiles(instance: instance).discardFetched()
        try UnconnectableStandby(instance: instance).forget()
        try ReplayPause(instance: instance).forget()
        // The remaining calls remove the agent's files from the runtime directory, including its keys and
        // passwords.
        try Files.removeTree(TLSFiles(instance).directory)
        for rank in RepositoryOrdinal.allCases { try PgBackRest(instance, stanza: "", rank: rank).forget() }
        let classes = [ClientAddressClasses.file(instance), LocalClientAliases.file(instance)]
        for path in [WALReceiverGate(instance: instance).serviceFile] + classes
        where Files.exists(path) { try Files.removeDurably(path) }
    }

    fileprivate static func note(in directory: String) -> String { "\(directory)/\(noteName)" }
}

extension PostgresInstance {
    /// Whether `matriarch release` has finished converting the data directory to a plain Postgres.
    public var hasReleaseNote: Bool { Files.exists(DataDirectoryRelease.note(in: dataDirectory)) }

    /// Returns the notes for the operator that a completed release left in the data directory. The list is
    /// empty if the data has not been released.
    public func releaseNotes() throws -> [String] {
        guard hasReleaseNote else { return [] }
        return try Files.readText(DataDirectoryRelease.note(in: dataDirectory)).split(separator: "\n").map(
            String.init)
    }

    /// Whether `matriarch adopt` has prepared a data directory that no agent has started yet.
    public var hasAdoptedData: Bool { Files.exists(adoptedMarker) || Files.isDirectory(adoptedDirectory) }

    public var hasData: Bool { !DataDirectory.isAbsent(self) }

    /// The PID of the parent of the postmaster that is running in the data directory; nil if no postmaster is
    /// running there.
    public var postmasterParent: Int32? { Postmaster.find(self)?.entry.parent }

    /// Removes the file `RELEASED` from a data directory that was released earlier and has been adopted
    /// again.
    public func forgetRelease() throws {
        for path in [dataDirectory, adoptedDirectory].map(DataDirectoryRelease.note) where Files.exists(path)
        {
            try Files.removeDurably(path)
        }
    }
}
