internal import Platform
internal import Postgres

/// Keeps the files that adoption rewrites, for the way back and for an adoption that is run again.
struct OriginalFiles {
    let old: PostgresInstance

    private static let rewritten = ["postgresql.conf", "postgresql.auto.conf"]
    static let name = "before-matriarch"

    /// Has the originals from before the first change until the last.
    private var pending: String { old.data("matriarch.adopting") }

    var isPending: Bool { Files.isDirectory(pending) }

    /// Where a file is as it was before an interrupted adoption.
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

    /// Undoes an adoption that failed halfway.
    func restore() throws {
        for name in Self.rewritten {
            let saved = "\(pending)/\(name)"
            if Files.exists(saved) {
                try Files.replaceDurably(old.data(name), try Files.readAll(saved, limit: 16 << 20))
            } else {
                try Files.removeDurably(old.data(name))
            }
        }
        for path in [old.adoptedMarker, old.data(KeptSettings.fileName)]
            + PostgresInstance.adoptedAccessFiles(in: old.dataDirectory)
        {
            try Files.removeDurably(path)
        }
        try Files.removeTree(pending)
    }

    /// - Returns: the name of the directory that has them from now on.
    func keep() throws -> String {
        let path = Files.unusedName(old.data(Self.name))
        try Files.renameDurably(pending, to: path)
        return String(path.dropFirst(old.dataDirectory.count + 1))
    }
}
