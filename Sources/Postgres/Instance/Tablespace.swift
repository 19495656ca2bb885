internal import Glibc
internal import Platform

/// A tablespace outside the data directory (docs/internals/rejoin.md: Tablespaces).
///
/// A clone is built in a directory of ours inside the tablespace and then swapped with what Postgres had
/// there. So it needs no rights on the parent directory and no room on another disk.
package struct Tablespace: Hashable {
    /// The name of its link in pg_tblspc.
    let oid: String
    package let path: String

    private static let stagingName = "matriarch.unfinished"
    private static let previousName = "matriarch.previous"

    /// The directory in which a clone of the tablespace is built.
    var staging: String { path + "/" + Self.stagingName }
    /// The directory that keeps the tablespace's old content.
    var previous: String { path + "/" + Self.previousName }
    /// Where its content lies while pg_rewind works on it.
    var rewinding: String { path + "/" + RewindTarget.name }

    /// Whether a clone of the tablespace takes room on the disk of `directory`.
    func sharesDisk(with directory: String) -> Bool {
        var (own, other) = (stat(), stat())
        var target = path
        // pg_basebackup creates the directories that are missing.
        while stat(target, &own) != 0, target != "/" { target = Files.directory(of: target) }
        return stat(directory, &other) == 0 && own.st_dev == other.st_dev
    }

    /// The tablespaces that a data directory links to. A tablespace inside the data directory has no link.
    package static func linked(from directory: String) -> [Tablespace] {
        let links = directory + "/pg_tblspc"
        return ((try? Files.list(links)) ?? []).sorted().compactMap { oid in
            guard var path = Files.target(of: "\(links)/\(oid)") else { return nil }
            for name in [stagingName, previousName, RewindTarget.name] where path.hasSuffix("/" + name) {
                path.removeLast(name.utf8.count + 1)
            }
            return Tablespace(oid: oid, path: path)
        }
    }

    /// What Postgres of this version keeps below `directory`; other versions may have theirs beside it.
    static func contents(_ directory: String, version: String) -> [String] {
        ((try? Files.list(directory)) ?? []).filter { $0.hasPrefix("PG_\(version)_") }.sorted()
    }

    /// Removes what Postgres of this version keeps in the tablespace.
    package func remove(_ version: String) throws {
        for name in Self.contents(path, version: version) { try Files.removeTree("\(path)/\(name)") }
    }

    /// The argument that makes pg_basebackup write the tablespace to the staging directory.
    var mapping: String {
        func escaped(_ path: String) -> String {
            path.split(separator: "=", omittingEmptySubsequences: false).joined(separator: "\\=")
        }
        return "\(escaped(path))=\(escaped(staging))"
    }

    func relink(in directory: String, to target: String) throws(SystemError) {
        try Files.replaceLink("\(directory)/pg_tblspc/\(oid)", to: target)
    }

    /// Moves what Postgres of this version keeps in one directory to another, durably.
    static func moveContents(of old: String, to new: String, version: String) throws {
        for name in contents(old, version: version) {
            try PostgresFiles.moveEntry(name, "\(old)/\(name)", to: "\(new)/\(name)")
        }
        try Files.syncDirectory(new)
    }

    /// Replaces the tablespace's content by the clone's. The old content is kept unless it is of no use.
    ///
    /// If this is interrupted, the state file still says "cloning" and the whole clone is repeated.
    func install(version: String, keepsOld: Bool) throws {
        for name in Self.contents(staging, version: version) {
            let target = "\(path)/\(name)"
            if Files.exists(target) {
                if keepsOld, !Files.exists(previous) {
                    try Files.makeDirectory(previous)
                    try Files.renameDurably(target, to: "\(previous)/\(name)")
                } else {
                    // This is an unproven clone. The content that is worth keeping is kept already.
                    try Files.removeTree(target)
                }
            }
            try Files.renameDurably("\(staging)/\(name)", to: target)
        }
        try Files.removeTree(staging)
    }

    /// Removes what a data directory that goes away had in tablespaces: what was kept aside for it, and what
    /// the one that stays does not use.
    static func discard(of directory: String, staying: String?, version: String) throws {
        let used = Set((staying.map { linked(from: $0) } ?? []).map(\.path))
        for space in linked(from: directory) {
            try Files.removeTree(space.previous)
            if !used.contains(space.path) { try space.remove(version) }
        }
    }
}
