internal import Glibc
internal import Platform
public import Postgres

/// Turns a copy of a member's data directory into an independent database, and prepares it for a new cluster
/// as `Adoption` does (docs/internals/migration.md: Copies).
///
/// The copy may be a crash-consistent snapshot of a primary or a standby, or a restored backup. Postgres runs
/// on the copy only in single-user mode, so it has no network listener, archiver or background workers that
/// could reach the original cluster. After a crash, the adoption is simply run again from the start.
public struct DataDirectoryCopyAdoption {
    private let instance: PostgresInstance
    /// A copy of `instance` whose data directory is the path of the copied data.
    private let copy: PostgresInstance
    private let doing: String

    private var place: AdoptedDirectoryMove { AdoptedDirectoryMove(instance: instance, old: copy) }

    /// The name of a file in the copy that exists while the adoption is in progress. It stores the notes for
    /// the operator, so that a repeated run can still report what an earlier run removed.
    static let notesName = "matriarch.copy"

    /// Prepares the adoption of a copy, without changing anything yet.
    ///
    /// - Parameter directory: The absolute path of the copy. It must be on the same file system as the data
    ///   directory of `instance`.
    public init(of directory: String, by instance: PostgresInstance) {
        self.instance = instance
        var copy = instance
        copy.dataDirectory = directory
        self.copy = copy
        doing = "adopting \(directory)"
    }

    /// Returns whether `directory` is a member's data directory or a copy of one, judging by the files that
    /// Matriarch writes there.
    public static func isCopy(_ directory: String) -> Bool {
        ["matriarch_hba.conf", notesName].contains { Files.exists("\(directory)/\($0)") }
    }

    /// Checks that the copy can be adopted, without changing anything.
    ///
    /// - Returns: The information in the copy about the cluster that it came from.
    /// - Throws: An error that says why the copy cannot be adopted, and how to fix that.
    @discardableResult
    public func check() throws -> DataCopyOrigin {
        let files = DataDirectoryCopyCheck(copy: copy, doing: doing)
        try DataDirectory.checkKind(copy)
        try files.checkComplete()
        try DataDirectory.check(copy)
        if let obstacle = try place.obstacles().first { throw PostgresError.refused(doing, obstacle) }
        if let running = Postmaster.find(copy) {
            throw PostgresError.refused(
                doing,
                "Postgres is running in this directory (process \(running.entry.pid)): stop it first")
        }
        try files.checkApart()
        return try DataCopyOrigin(of: copy)
    }

    /// Detaches the copy from its original cluster, and moves it to `<data_directory>.adopted`, where it
    /// stays until the agent's first start.
    ///
    /// - Returns: Messages for the operator that describe what was done.
    /// - Throws: An error that says why the data could not be prepared.
    public func run() throws -> [String] {
        try check()
        let settings = DataDirectoryCopySettings(copy: copy)
        try note(try settings.notes() + slotNotes() + Self.passwordNotes)
        try setAsideOldData()
        let identifier = SystemIdentifierReplacer(copy)
        if !identifier.isBeingReplaced {
            try settings.detach()
            try removeLeftovers()
            try note(try MemorySettingsAdjuster(copy).run())
            try note(try DataDirectoryCopyRecovery(copy: copy, doing: doing).run())
        }
        let renamed = "the copy was given the new system identifier \(try identifier.replace())"
        try settings.dropPaths()
        _ = try AdoptedRoles(old: copy, terms: nil).createInSingleUserMode()
        try Files.replaceDurably(copy.adoptedMarker, [])
        let notes =
            try kept() + [
                renamed,
                "the data from \(copy.dataDirectory) is now in "
                    + "\(place.move(isStandby: false)), and is ready for adoption by matriarchd",
            ]
        try Files.removeDurably("\(instance.adoptedDirectory)/\(Self.notesName)")
        return notes
    }

    private static let passwordNotes = [
        "the administrators' superuser (postgres by default) and the replication role get new "
            + "passwords. All other roles keep their passwords",
        "the new cluster has no backups until you run: matriarch backup configure",
    ]

    private func kept() throws(SystemError) -> [String] {
        let path = copy.data(Self.notesName)
        return Files.exists(path) ? try Files.readText(path).split(separator: "\n").map(String.init) : []
    }

    private func note(_ notes: [String]) throws(SystemError) {
        let before = try kept()
        let all = before + notes.filter { !before.contains($0) }
        try Files.replaceDurably(copy.data(Self.notesName), Array(all.map { $0 + "\n" }.joined().utf8))
    }

    private func slotNotes() throws -> [String] {
        let names = try PostgresFiles.names(in: copy.data("pg_replslot"), as: "pg_replslot")
            .filter { !$0.hasPrefix("matriarch_") }.sorted()
        return names.isEmpty
            ? []
            : [
                "these replication slots of the original cluster are dropped from the copy: "
                    + "\(names.joined(separator: ", "))"
            ]
    }

    /// Renames any old data directory that an earlier clone left behind, so that the agent does not delete
    /// it. The agent would also delete the tablespaces that the old directory links to, and in a copy those
    /// links may point to the original server's tablespaces.
    private func setAsideOldData() throws {
        for path in [instance.previousDirectory, instance.previousDirectory + ".unfinished"]
        where Files.exists(path) {
            let aside = try Files.unusedName(instance.dataDirectory + ".origin")
            try Files.renameDurably(path, to: aside)
            try note([
                "an old data directory, left over from a clone in the original cluster, was moved to "
                    + "\(aside): you may delete it"
            ])
        }
    }

    private func removeLeftovers() throws {
        // postmaster.pid can be removed safely. No Postgres is running in this directory, so any process that
        // the file names belongs to another data directory.
        for name in [
            PostmasterFile.name, "standby.signal", "recovery.signal", "promote", "matriarch.founding",
        ] {
            try Files.removeDurably(copy.data(name))
        }
        try Files.removeTree(copy.data(SlotFiles.fetchedName))
        try PostgresFiles.remove("pg_replslot", in: copy.data("pg_replslot"))
        // Postgres refuses to start unless the data directory has mode 0700 or 0750.
        if try Files.mode(of: copy.dataDirectory) != 0o750 {
            try system("chmod", copy.dataDirectory) { chmod(copy.dataDirectory, 0o700) }
        }
    }
}
