internal import Glibc
internal import Platform

/// Manages WAL that is stored outside the data directory: in the configured `wal_directory`, behind a
/// `pg_wal` link that the operator made, or on a disk mounted at `pg_wal` (docs/internals/rejoin.md: WAL on a
/// disk of its own).
struct WALStorage {
    let instance: PostgresInstance

    /// The name of the subdirectory that receives the WAL of a base backup in progress. The same subdirectory
    /// also marks an unfinished move of the WAL to `wal_directory`.
    static let stagingName = "matriarch.unfinished"
    /// The name of the subdirectory that holds the WAL of the old data that a clone has replaced.
    static let previousName = "matriarch.previous"
    /// The name of the file in `wal_directory` that holds the path of the data directory that the WAL belongs
    /// to. The file identifies the WAL's owner if that data directory is lost.
    private static let ownerName = "matriarch.owner"
    /// The free space, in bytes, that the WAL disk must have before a base backup, and must still have after
    /// the WAL is moved to it.
    static let spareBytes: UInt64 = 64 << 20

    private var link: String { instance.data("pg_wal") }
    private var newLink: String { instance.data("matriarch.new_wal") }
    private var oldLink: String { instance.data("matriarch.old_wal") }

    /// The current location of the WAL if `pg_wal` is a symbolic link or a mount point. It is nil if `pg_wal`
    /// is an ordinary directory.
    var present: String? {
        get throws(SystemError) {
            guard let target = try Files.targetIfLink(link) else {
                return Files.isMountPoint(link) ? link : nil
            }
            return instance.absolute(target)
        }
    }

    /// The directory in which a clone must put its WAL, or nil if the WAL belongs inside the data directory.
    var wanted: String? {
        get throws(SystemError) { if let path = instance.walDirectory { path } else { try present } }
    }

    /// Whether `wal_directory` is set but `pg_wal` does not point to it yet.
    var isMoveDue: Bool {
        get throws(SystemError) {
            guard let path = instance.walDirectory else { return false }
            return try !Files.leadToSameFile(link, path)
        }
    }

    /// Checks that the configured `wal_directory`, if there is one, can be used.
    ///
    /// - Throws: an error that states the problem, and whose `message` tells the operator how to fix it.
    func check() throws {
        guard let path = instance.walDirectory else { return }
        func refusal(_ problem: String, _ remedy: String) -> PostgresError {
            .refused("wal_directory = '\(path)' \(problem)", remedy)
        }
        var nearest = path
        while !Files.exists(nearest), nearest != "/" { nearest = Files.directory(of: nearest) }
        guard Files.isDirectory(nearest) else {
            throw refusal(
                "can't be used, because \(nearest) is not a directory",
                "set wal_directory to a directory, or mount the WAL disk")
        }
        guard access(nearest, R_OK | W_OK | X_OK) == 0 else {
            let user = CurrentUser.name
            throw refusal(
                "can't be used, because the user \(user) must be able to write in \(nearest)",
                "mount the WAL disk, then run: install -d -o \(user) -m 700 \(path)")
        }
        if Files.exists(path + "/PG_VERSION") || Files.isSame(path, instance.dataDirectory) {
            throw refusal("is a data directory", "choose a separate directory")
        }
        guard try isMoveDue, try !isAdopted(path) else { return }
        if Files.isMountPoint(link) {
            throw refusal(
                "can't be used, because \(link) is a mount point and can't be replaced by a "
                    + "link", "remove the setting wal_directory to keep the WAL on the mounted disk")
        }
        // Existing WAL in `wal_directory` may be replaced only if it belongs to this node's data directory,
        // and that data is gone or has WAL elsewhere. Otherwise it may be the only copy of WAL that is
        // needed.
        let isOurs = try Files.readTextIfPresent("\(path)/\(Self.ownerName)") == instance.dataDirectory + "\n"
        let isDataGone = try DataDirectory.isAbsent(instance) || Files.isPresent(instance.tornMarker)
        if try Self.holdsWAL(path), try !(isOurs && (isDataGone || Self.holdsWAL(link))) {
            throw refusal(
                "already holds WAL, but \(link) is not a link to it",
                "choose an empty directory; or, if that WAL belongs to this data directory, make "
                    + "\(link) a link to it"
            )
        }
    }

    /// Whether `path` holds the WAL of an adopted data directory, which is existing data that is waiting to
    /// be used for the bootstrap of a cluster.
    private func isAdopted(_ path: String) throws -> Bool {
        try Files.leadToSameFile(instance.adoptedDirectory + "/pg_wal", path)
    }

    static func holdsWAL(_ directory: String) throws -> Bool {
        try PostgresFiles.names(in: directory, as: "pg_wal").contains {
            WALNames.timeline(ofSegment: $0) != nil
        }
    }

    /// Creates the directory `wanted` and prepares it to receive WAL. If it already holds WAL that the data
    /// directory does not link to, that WAL is moved into a subdirectory.
    ///
    /// - Returns: a message that tells the operator where that WAL was moved, or nil if none was moved.
    func claim() throws -> String? {
        try check()
        guard let path = try wanted else { return nil }
        let mode =
            try Files.ifPresent { () throws(SystemError) in try Files.mode(of: instance.dataDirectory) }
            ?? 0o700
        try Files.makeDirectories(path, mode: mode)
        guard instance.walDirectory != nil else { return nil }
        var message: String?
        if try isMoveDue {
            if try isAdopted(path) {
                throw PostgresError.refused(
                    "\(path) is in use. It holds the WAL of \(instance.adoptedDirectory), the existing "
                        + "data that was to be adopted at bootstrap",
                    "move both directories away, so that this member can use \(path) for its own WAL")
            }
            message = try OrphanedWAL(in: path, of: instance).setAside()
            try PostgresFiles.remove("pg_wal", in: path)
        }
        try Files.replaceIfDifferent("\(path)/\(Self.ownerName)", instance.dataDirectory + "\n")
        return message
    }

    // MARK: moving the WAL to `wal_directory`

    /// Moves the WAL of a stopped Postgres to `wal_directory`. The WAL is copied first. The old files stay in
    /// use until the `pg_wal` link has been switched, and are removed only after that.
    ///
    /// - Returns: a message that tells the operator what was done or why the WAL was not moved. It is nil if
    ///   there was nothing to do.
    func settle() throws -> String? {
        try finishSwitch()
        try removeOld()
        guard let path = instance.walDirectory else { return nil }
        let staging = "\(path)/\(Self.stagingName)"
        let isDue = try isMoveDue
        let kept: String?
        do {
            kept = try claim()
            if isDue { try copy(to: path, markedBy: staging) }
        } catch {
            return isDue ? "the WAL was not moved to wal_directory: \(error)" : "\(error)"
        }
        let message = isDue ? "the WAL was moved to \(path)" + (kept.map { "; " + $0 } ?? "") : nil
        if isDue { try switchLink() }
        try Files.removeTree(staging)
        return message
    }

    private func copy(to path: String, markedBy staging: String) throws {
        let bytes = try PostgresFiles.names(in: link, as: "pg_wal").reduce(Self.spareBytes) {
            $0 + (Files.size(of: "\(link)/\($1)") ?? 0)
        }
        let free = try Files.freeBytes(at: path)
        guard free >= bytes else {
            throw PostgresError.refused(
                "wal_directory = '\(path)' has \(free.byteSize) free", "the WAL needs \(bytes.byteSize)")
        }
        try Files.makeDirectories(staging, mode: 0o700)
        try PostgresFiles.copy("pg_wal", from: link, to: path)
    }

    /// Makes `pg_wal` a link to `wal_directory`, and removes the WAL at the previous location.
    func switchLink() throws {
        guard let path = instance.walDirectory, try isMoveDue else { return }
        try removeOld()
        try Files.replaceLink(newLink, to: path)
        if try Files.isPresent(link) { try Files.move(link, to: oldLink) }
        try Files.renameDurably(newLink, to: link)
        try removeOld()
    }

    /// Completes or undoes a `switchLink` that a crash has interrupted. One rename cannot replace a directory
    /// with a link, so the switch takes two renames, and a crash between them leaves no `pg_wal` at all.
    func finishSwitch() throws {
        guard try Files.isPresent(newLink) else { return }
        if try Files.isPresent(link) { return try Files.removeDurably(newLink) }
        try Files.renameDurably(newLink, to: link)
    }

    private func removeOld() throws {
        guard try Files.isPresent(oldLink) else { return }
        if try Files.leadsToDirectory(oldLink), try !Files.leadToSameFile(oldLink, link) {
            try PostgresFiles.remove("pg_wal", in: oldLink)
            for name in [Self.ownerName, StorageProbe.fileName] {
                try Files.removeDurably("\(oldLink)/\(name)")
            }
        }
        if try Files.targetIfLink(oldLink) != nil { return try Files.removeDurably(oldLink) }
        try PostgresFiles.removeIfEmpty(oldLink)
        if try Files.isPresent(oldLink) {
            try Files.renameDurably(oldLink, to: Files.unusedName(instance.data("pg_wal.other-files")))
        }
    }
}
