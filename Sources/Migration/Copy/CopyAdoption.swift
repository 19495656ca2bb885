internal import Glibc
internal import Platform
public import Postgres

/// Makes a database of its own out of a copy of a member's data directory, and prepares it as `Adoption`
/// does (docs/internals/migration.md: Copies).
///
/// The copy may be a crash-consistent snapshot of a primary or a standby, or a restored backup. Postgres runs
/// on it in single-user mode only, so it has no network, no archiver and no background workers. After a crash
/// the whole is run again.
public struct CopyAdoption {
    private let instance: PostgresInstance
    /// The same instance with the data directory at the copy's path.
    private let copy: PostgresInstance
    private let doing: String

    private var place: AdoptionPlace { AdoptionPlace(instance: instance, old: copy) }

    /// Exists from the first change to the last, and holds the notes about what is already removed.
    static let notesName = "matriarch.copy"

    /// - Parameter directory: an absolute path on the file system of the instance's data directory.
    public init(of directory: String, by instance: PostgresInstance) {
        self.instance = instance
        var copy = instance
        copy.dataDirectory = directory
        self.copy = copy
        doing = "adopting \(directory)"
    }

    /// Whether an agent has run Postgres in this directory, or in the one that it was copied from.
    public static func isCopy(_ directory: String) -> Bool {
        ["matriarch_hba.conf", notesName].contains { Files.exists("\(directory)/\($0)") }
    }

    /// Changes nothing.
    ///
    /// - Returns: what the copy says of the cluster that it came from.
    /// - Throws: why the copy can't be adopted, and the remedy.
    @discardableResult
    public func check() throws -> CopyOrigin {
        let files = CopyCheck(copy: copy, doing: doing)
        try DataDirectory.checkKind(copy)
        try files.checkWhole()
        try DataDirectory.check(copy)
        if let obstacle = try place.obstacles().first { throw PostgresError.refused(doing, obstacle) }
        if let running = Postmaster.find(copy) {
            throw PostgresError.refused(
                doing,
                "Postgres is running in this directory (process \(running.entry.pid)): stop it first")
        }
        try files.checkApart()
        return try CopyOrigin(of: copy)
    }

    /// Afterwards the data waits in `<data_directory>.adopted` for the agent's first start.
    ///
    /// - Returns: what was done, in sentences for the operator.
    /// - Throws: why the data is not ready.
    public func run() throws -> [String] {
        try check()
        let settings = CopySettings(copy: copy)
        try note(try settings.notes() + slotNotes() + Self.passwordNotes)
        try setAsideOldData()
        let identifier = SystemIdentifier(copy)
        if !identifier.isBeingReplaced {
            try settings.detach()
            try removeLeftovers()
            try note(try MemoryFit(copy).run())
            try note(try CopyRecovery(copy: copy, doing: doing).run())
        }
        let renamed = "the copy was given the new system identifier \(try identifier.replace())"
        try settings.dropPaths()
        _ = try AdoptedRoles(old: copy, terms: nil).makeAlone()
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

    /// The agent would remove the data that a clone replaced, with the tablespaces that it links to. In a
    /// copy those may be the origin's.
    private func setAsideOldData() throws {
        for path in [instance.previousDirectory, instance.previousDirectory + ".unfinished"]
        where Files.exists(path) {
            let aside = Files.unusedName(instance.dataDirectory + ".origin")
            try Files.renameDurably(path, to: aside)
            try note([
                "an old data directory, left over from a clone in the original cluster, was moved to "
                    + "\(aside): you may delete it"
            ])
        }
    }

    private func removeLeftovers() throws {
        // No Postgres runs here, so a process that the lock file names is another directory's.
        for name in [
            PostmasterFile.name, "standby.signal", "recovery.signal", "promote", "matriarch.founding",
        ] {
            try Files.removeDurably(copy.data(name))
        }
        try Files.removeTree(copy.data(SlotFiles.fetchedName))
        try PostgresFiles.remove("pg_replslot", in: copy.data("pg_replslot"))
        // Postgres refuses any other mode than these two.
        if try Files.mode(of: copy.dataDirectory) != 0o750 {
            try system("chmod", copy.dataDirectory) { chmod(copy.dataDirectory, 0o700) }
        }
    }
}
