internal import Glibc
internal import Platform

/// Sets aside WAL in `wal_directory` that the `pg_wal` of the current data directory does not link to. The
/// data directory that this WAL belongs to may be lost, or may have been moved to an unknown place, so the
/// agent never removes the WAL.
struct OrphanedWAL {
    private let path: String
    private let instance: PostgresInstance

    static let keptName = "matriarch.kept"
    /// The number of directory levels below the data directory's parent that are searched for a moved data
    /// directory.
    private static let searchDepth = 3

    init(in path: String, of instance: PostgresInstance) { (self.path, self.instance) = (path, instance) }

    private var partial: String { "\(path)/\(Self.keptName)-unfinished" }

    /// Moves the orphaned WAL into a subdirectory of its own, and updates the `pg_wal` links of the data
    /// directories that use the WAL. If a call is interrupted, the next call completes the move.
    ///
    /// - Returns: a message that tells the operator what was done, or nil if there is no orphaned WAL.
    func setAside() throws -> String? {
        let users = try users(below: Files.directory(of: instance.dataDirectory), depth: Self.searchDepth)
        // If the staging directory exists and no data directory links to the WAL, the files are only copies
        // from an interrupted clone or WAL move. They need not be kept.
        let isLeftover = try users.isEmpty && Files.isPresent("\(path)/\(WALStorage.stagingName)")
        guard try Files.isPresent(partial) || !isLeftover && WALStorage.holdsWAL(path) else { return nil }
        let kept = try Files.unusedName("\(path)/\(Self.keptName)")
        try PostgresFiles.move("pg_wal", from: path, to: partial)
        for user in users { try Files.replaceLink(user + "/pg_wal", to: kept) }
        try Files.renameDurably(partial, to: kept)
        let owner =
            users.isEmpty
            ? "an old data directory, which the agent could not find. To start Postgres on that old "
                + "data, first make its pg_wal a link to \(kept). If you no longer need the old data, "
                + "you can delete \(kept)"
            : "\(users.joined(separator: ", ")). The pg_wal link there was updated"
        return "the WAL in \(path) was moved to \(kept). It belongs to \(owner)"
    }

    /// Returns the data directories below `directory` whose `pg_wal` is a link to the orphaned WAL.
    /// Directories that the agent's user can't read are skipped.
    private func users(below directory: String, depth: Int) throws -> [String] {
        if Files.exists(directory + "/PG_VERSION") {
            let link = directory + "/pg_wal"
            return try Files.targetIfLink(link) != nil && Files.leadToSameFile(link, path) ? [directory] : []
        }
        guard depth > 0 else { return [] }
        // Neighbouring directories may belong to other users. The WAL is kept even if its owner is not found.
        return try ((try? Files.list(directory)) ?? []).map { "\(directory)/\($0)" }
            .filter { Files.kind(of: $0) == S_IFDIR }.flatMap { try users(below: $0, depth: depth - 1) }
    }
}
