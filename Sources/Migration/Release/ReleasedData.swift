internal import Platform
public import Postgres
internal import Supervision

/// Makes a member's data directory plain (docs/internals/migration.md: Releasing the data).
///
/// All new files are written aside before the first old one changes, so a run after a crash at any step has
/// the same result.
public struct ReleasedData {
    private let member: ReleasedMember

    private var instance: PostgresInstance { member.instance }

    /// This file has the notes for the operator. It comes last, and so says that the directory is plain.
    private static let noteName = "RELEASED"
    private static let agentFiles = [
        ManagedSettings.fileName, ClusterSettingsFile.name, ClusterSettingsFile.provenName,
        "matriarch_upstream.conf", SlotRecord.fileName, SettingOverrides.fileName, "matriarch_ident.conf",
        "matriarch_hba.conf", "matriarch.founding", "matriarch.adopted", KeptSettings.fileName,
        TuningFile.name,
    ]

    public init(_ member: ReleasedMember) { self.member = member }

    /// A name for the directory that keeps the previous files. A repeated run must use the same.
    public var unusedKeepingPlace: String { Files.unusedName(instance.data("before-release")) }

    /// Changes nothing.
    ///
    /// - Returns: what the operator will be told.
    public func preview() throws -> [String] {
        try DataDirectory.checkForStart(instance)
        return try ReleasedFiles(member).notes
    }

    /// Postgres must be stopped, unless an earlier run got to its end.
    ///
    /// - Returns: what the operator must know.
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

    /// Copies the previous files to `kept`, and writes the new ones into a directory there.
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
        try Files.replaceDurably("\(unfinished)/new/\(Self.noteName)", Array(AccessRules.text(notes).utf8))
        try Files.syncDirectory(unfinished)
        try Files.renameDurably(unfinished, to: kept)
    }

    /// Settings and rules keep their mode and their links. Files with a key or a password get mode 0600.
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
            try FormerSlots(instance: instance).remove(slot.name)
        }
    }

    private func removeAgentFiles() throws {
        for name in Self.agentFiles + ["recovery.signal"] { try Files.removeDurably(instance.data(name)) }
        for path in PostgresInstance.adoptedAccessFiles(in: instance.dataDirectory) {
            try Files.removeDurably(path)
        }
        try SlotFiles(instance: instance).discardFetched()
        try ClosedStandby(instance: instance).forget()
        try ReplayPause(instance: instance).forget()
        // The agent's keys and passwords in the runtime directory.
        try Files.removeTree(TLSFiles(instance).directory)
        for rank in RepositoryRank.allCases { try PgBackRest(instance, stanza: "", rank: rank).forget() }
        let classes = [ClientClasses.file(instance), LoopbackClasses.file(instance)]
        for path in [Gate(instance: instance).serviceFile] + classes
        where Files.exists(path) { try Files.removeDurably(path) }
    }

    fileprivate static func note(in directory: String) -> String { "\(directory)/\(noteName)" }
}

extension PostgresInstance {
    /// Whether a release has made the data directory plain.
    public var hasReleaseNote: Bool { Files.exists(ReleasedData.note(in: dataDirectory)) }

    /// What the operator must know after a release; empty before one.
    public func releaseNotes() throws -> [String] {
        guard hasReleaseNote else { return [] }
        return try Files.readText(ReleasedData.note(in: dataDirectory)).split(separator: "\n").map(
            String.init)
    }

    /// Whether `adopt` has prepared data that no agent has started yet.
    public var hasAdoptedData: Bool { Files.exists(adoptedMarker) || Files.isDirectory(adoptedDirectory) }

    public var hasData: Bool { !DataDirectory.isAbsent(self) }

    /// The parent of the postmaster that runs in the data directory; nil when none does.
    public var postmasterParent: Int32? { Postmaster.find(self)?.entry.parent }

    /// Takes the note of a release out of data that was adopted since.
    public func forgetRelease() throws {
        for path in [dataDirectory, adoptedDirectory].map(ReleasedData.note) where Files.exists(path) {
            try Files.removeDurably(path)
        }
    }
}
