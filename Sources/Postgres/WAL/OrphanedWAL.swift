internal import Glibc
internal import Platform

/// WAL in `wal_directory` that the data directory does not lead to. Its own data directory may be lost, or
/// may have been moved to a place that nobody here knows, so the agent never removes it.
struct OrphanedWAL {
    private let path: String
    private let instance: PostgresInstance

    static let keptName = "matriarch.kept"
    /// How many levels below the data directory's parent a moved one is looked for.
    private static let searchDepth = 3

    init(in path: String, of instance: PostgresInstance) { (self.path, self.instance) = (path, instance) }

    private var partial: String { "\(path)/\(Self.keptName)-unfinished" }

    /// Moves it into a directory of its own, and lets the data directories that need it follow. An
    /// interrupted call is continued by the next.
    ///
    /// - Returns: what was done, for the operator; nil when there is no such WAL.
    func setAside() throws -> String? {
        let users = users(below: Files.directory(of: instance.dataDirectory), depth: Self.searchDepth)
        // A clone or a move that did not end has left copies.
        let isLeftover = users.isEmpty && Files.exists("\(path)/\(WALStorage.stagingName)")
        guard try Files.exists(partial) || !isLeftover && WALStorage.holdsWAL(path) else { return nil }
        let kept = Files.unusedName("\(path)/\(Self.keptName)")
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

    /// The data directories whose `pg_wal` leads to this WAL. What this user can't read is passed over.
    private func users(below directory: String, depth: Int) -> [String] {
        if Files.exists(directory + "/PG_VERSION") {
            let link = directory + "/pg_wal"
            return Files.target(of: link) != nil && Files.isSame(link, path) ? [directory] : []
        }
        guard depth > 0 else { return [] }
        return ((try? Files.list(directory)) ?? []).map { "\(directory)/\($0)" }
            .filter { Files.kind(of: $0) == S_IFDIR }.flatMap { users(below: $0, depth: depth - 1) }
    }
}
