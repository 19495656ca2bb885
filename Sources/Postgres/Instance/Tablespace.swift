internal import Glibc
internal import Platform

/// A tablespace that is located outside the data directory (docs/internals/rejoin.md: Tablespaces).
///
/// When the member is cloned, the new copy of the tablespace is built in a staging directory inside the
/// tablespace's directory, and is then swapped with the old contents. A clone therefore needs no permissions
/// on the parent directory, and no space on another disk.
package struct Tablespace: Hashable {
    /// The tablespace's OID, which is also the name of its symbolic link in pg_tblspc.
    let oid: String
    package let path: String

    private static let stagingName = "matriarch.unfinished"
    static let previousName = "matriarch.previous"

    /// The directory in which a clone of the tablespace is built.
    var staging: String { path + "/" + Self.stagingName }
    /// The directory that keeps the tablespace's old contents after a clone has replaced them.
    var previous: String { path + "/" + Self.previousName }
    /// The directory that holds the tablespace's contents while pg_rewind runs.
    var rewinding: String { path + "/" + RewindTarget.name }

    /// Whether the tablespace is on the same file system as `directory`, so that a clone of the tablespace
    /// would use space on that file system.
    func sharesDisk(with directory: String) -> Bool {
        var (own, other) = (stat(), stat())
        var target = path
        // The tablespace's directory may not exist until pg_basebackup creates it, so the nearest existing
        // ancestor is examined.
        while stat(target, &own) != 0, target != "/" { target = Files.directory(of: target) }
        return stat(directory, &other) == 0 && own.st_dev == other.st_dev
    }

    /// Returns the tablespaces that are linked from pg_tblspc in the data directory `directory`. In-place
    /// tablespaces are not included, because they have no symbolic link.
    package static func linked(from directory: String) throws -> [Tablespace] {
        let links = directory + "/pg_tblspc"
        return try Files.listIfPresent(links).compactMap { oid in
            let link = "\(links)/\(oid)"
            guard var path = Files.target(of: link) else {
                if Files.kind(of: link).map({ $0 != S_IFLNK }) ?? Files.isMissing(link) { return nil }
                throw PostgresError.refused(link, "the link can't be read: check permissions and the disk")
            }
            for name in [stagingName, previousName, RewindTarget.name] where path.hasSuffix("/" + name) {
                path.removeLast(name.utf8.count + 1)
            }
            return Tablespace(oid: oid, path: path.hasPrefix("/") ? path : "\(links)/\(path)")
        }
    }

    /// Returns the names of the entries in `directory` that belong to the Postgres major version `version`.
    /// Other major versions may have their own subdirectories in the same tablespace.
    static func contents(_ directory: String, version: String) throws -> [String] {
        try Files.listIfPresent(directory).filter { $0.hasPrefix("PG_\(version)_") }
    }

    /// Removes the data that the Postgres major version `version` has in this tablespace.
    package func remove(_ version: String) throws {
        for name in try Self.contents(path, version: version) { try Files.removeTree("\(path)/\(name)") }
    }

    /// The value of pg_basebackup's `--tablespace-mapping` option that redirects this tablespace to the
    /// staging directory.
    var mapping: String {
        func escaped(_ path: String) -> String {
            path.split(separator: "=", omittingEmptySubsequences: false).joined(separator: "\\=")
        }
        return "\(escaped(path))=\(escaped(staging))"
    }

    func relink(in directory: String, to target: String) throws(SystemError) {
        try Files.replaceLink("\(directory)/pg_tblspc/\(oid)", to: target)
    }

    /// Durably moves the tablespace data of the Postgres major version `version` from the directory `old` to
    /// the directory `new`.
    static func moveContents(of old: String, to new: String, version: String) throws {
        for name in try contents(old, version: version) {
            try PostgresFiles.moveEntry(name, "\(old)/\(name)", to: "\(new)/\(name)")
        }
        try Files.syncDirectory(new)
    }

    /// Replaces the tablespace's contents with the clone in `staging`. If `keepsOld` is true, the old
    /// contents are moved to `previous`, unless that directory already exists.
    ///
    /// If this function is interrupted, the agent's state file still says "cloning", so the whole clone is
    /// repeated.
    func install(version: String, keepsOld: Bool) throws {
        for name in try Self.contents(staging, version: version) {
            let target = "\(path)/\(name)"
            if try Files.isPresent(target) {
                if keepsOld, try !Files.isPresent(previous) {
                    try Files.makeDirectory(previous)
                    try Files.renameDurably(target, to: "\(previous)/\(name)")
                } else {
                    // These contents are not worth keeping. Either the caller does not want them, or they
                    // come from an earlier clone that was never validated, and the original contents are
                    // already in `previous`.
                    try Files.removeTree(target)
                }
            }
            try Files.renameDurably("\(staging)/\(name)", to: target)
        }
        try Files.removeTree(staging)
    }

    /// Cleans up the tablespaces of the data directory `directory`, which is about to be removed. The
    /// function removes the old contents that were kept in each tablespace, and the data in tablespaces that
    /// the remaining data directory, `staying`, does not use.
    static func discard(of directory: String, staying: String?, version: String) throws {
        let used = try staying.map(linked) ?? []
        for space in try linked(from: directory) {
            try Files.removeTree(space.previous)
            // Data is removed only if it is certainly unused. Two links may reach the same directory by
            // different paths, and a link that is currently dangling might also refer to that directory.
            let mayBeUsed = try used.contains {
                try Files.leadToSameFile($0.path, space.path) || !Files.leadsToDirectory($0.path)
            }
            if !mayBeUsed { try space.remove(version) }
        }
    }
}
