internal import Platform
internal import Postgres

/// Saves the configuration files that `matriarch adopt` rewrites. The saved copies are used to roll back a
/// failed adoption, and to repeat an interrupted one.
struct SavedOriginalConfigFiles {
    let old: PostgresInstance

    private static let rewritten = ["postgresql.conf", "postgresql.auto.conf"]
    static let name = "before-matriarch"

    /// The directory that holds the saved originals while an adoption is in progress. It exists from before
    /// the first change until after the last.
    private var pending: String { old.data("matriarch.adopting") }

    var isPending: Bool { Files.isDirectory(pending) }

    /// Returns the path from which the original contents of the file `path` can be read. That is the saved
    /// copy if an adoption was interrupted, and otherwise `path` itself.
    func original(of path: String) -> String {
        let name = Self.rewritten.first {
            Files.isSame(path, old.data($0)) && Files.exists("\(pending)/\($0)")
        }
        return name.map { "\(pending)/\($0)" } ?? path
    }

    func save() throws {
        if isPending { return }
        let staging = pending + ".new"
        try Files.removeTree(staging)
        try Files.makeDirectory(staging)
        for name in Self.rewritten + ["postmaster.opts"] where Files.exists(old.data(name)) {
            try Files.copyDurably(old.data(name), to: "\(staging)/\(name)")
        }
        try Files.syncDirectory(staging)
        try Files.renameDurably(staging, to: pending)
    }

    /// Rolls back an adoption that failed partway: restores the original files, and removes the files that
    /// the adoption added.
    func restore() throws {
        for name in Self.rewritten {
            let saved = "\(pending)/\(name)"
            if Files.exists(saved) {
                try Files.replaceDurably(old.data(name), try Files.readAll(saved, limit: 16 << 20))
            } else {
                try Files.removeDurably(old.data(name))
            }
        }
        for path in [old.adoptedMarker, old.data(PreservedAdoptedSettings.fileName)]
            + PostgresInstance.adoptedAccessFiles(in: old.dataDirectory)
        {
            try Files.removeDurably(path)
        }
        try Files.removeTree(pending)
    }

    /// Moves the saved originals to their permanent directory after a successful adoption.
    ///
    /// - Returns: The name of that directory, relative to the data directory.
    func keep() throws -> String {
        let path = try Files.unusedName(old.data(Self.name))
        try Files.renameDurably(pending, to: path)
        return String(path.dropFirst(old.dataDirectory.count + 1))
    }
}
