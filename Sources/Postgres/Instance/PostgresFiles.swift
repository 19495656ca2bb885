internal import Glibc
package import Platform

/// Moves, copies and removes the files in a data directory that belong to Postgres. Rewinds and clones
/// replace only these files, and leave all other files alone (docs/internals/rejoin.md: Whose files).
///
/// A `subpath` is a path relative to the data directory, such as "base/5". The empty subpath is the data
/// directory itself.
package enum PostgresFiles {
    /// Postgres's top-level directories. Only their contents are moved, never the directories themselves,
    /// because each of them may be a symbolic link or a mount point.
    package static let directories = [
        "base", "global", "pg_commit_ts", "pg_dynshmem", "pg_logical", "pg_multixact", "pg_notify",
        "pg_replslot", "pg_serial", "pg_snapshots", "pg_stat", "pg_stat_tmp", "pg_subtrans", "pg_tblspc",
        "pg_twophase", "pg_wal", "pg_xact",
    ]

    /// The top-level files that describe the data and are meaningless without it. PG_VERSION is not listed,
    /// because it selects the Postgres binaries even while there is no data.
    private static let companions = [
        "backup_label", "backup_label.old", "backup_manifest", "tablespace_map", "tablespace_map.old",
        PostmasterFile.name, "postmaster.opts", "current_logfiles", "standby.signal", "recovery.signal",
        "promote", "matriarch.founding", "matriarch_upstream.conf", SlotCopyRegistry.fileName,
        SlotFiles.fetchedName,
    ]

    /// Regular expressions for the names that Postgres uses in certain directories, keyed by subpath. The
    /// expressions must mean the same in Swift and in Postgres. In all other subdirectories, every name
    /// except `lost+found` belongs to Postgres.
    static let patterns = [
        "base": "[0-9]+",
        "global": "[0-9]+(_fsm|_vm|_init)?([.][0-9]+)?|pg_control|pg_filenode[.]map([.]tmp)?"
            + "|pg_internal[.]init([.][0-9]+)?",
        "pg_tblspc": "[0-9]+",
        "pg_wal": "[0-9A-F]{24}([.]partial|[.][0-9A-F]{8}[.]backup)?|[0-9A-F]{8}[.]history"
            + "|[0-9A-F]{8}[.]history[.]set-aside([.][0-9]+)?"
            + "|archive_status|summaries|xlogtemp[.][0-9]+|RECOVERYXLOG|RECOVERYHISTORY",
    ]

    /// Returns the names in `directory` that belong to Postgres, treating `directory` as the given subpath of
    /// a data directory.
    package static func names(in directory: String, as subpath: String) throws -> [String] {
        let names = try Files.listIfPresent(directory)
        if subpath.isEmpty { return (directories + companions).filter(names.contains) }
        guard let pattern = patterns[subpath] else { return names.filter { $0 != "lost+found" } }
        let expression = try Regex(pattern)
        return names.filter { $0.wholeMatch(of: expression) != nil }
    }

    /// Durably moves Postgres's files from the directory `old` to the directory `new`. Between different file
    /// systems, the files are copied and then removed.
    static func move(_ subpath: String = "", from old: String, to new: String) throws {
        if try !Files.isPresent(new) { try Files.makeDirectory(new, mode: try Files.mode(of: old) | 0o700) }
        let names = try names(in: old, as: subpath)
        for name in names { try moveEntry(child(name, of: subpath), "\(old)/\(name)", to: "\(new)/\(name)") }
        if !names.isEmpty { for directory in [new, old] { try Files.syncDirectory(directory) } }
    }

    /// Moves one file, symbolic link or directory from `old` to `new`. If `old` is a mount point or a link to
    /// one of Postgres's directories, only its contents are moved, and `old` stays in place.
    static func moveEntry(_ subpath: String, _ old: String, to new: String) throws {
        if directories.contains(subpath) {
            if try Files.leadsToDirectory(old) { try move(subpath, from: old, to: new) }
            return
        }
        let isDirectory = try isDirectory(subpath, old)
        if try !isDirectory || (Files.kindIfPresent(old) == S_IFDIR && !Files.isPresent(new)) {
            do throws(SystemError) { return try Files.move(old, to: new) } catch {
                // The code below moves the contents instead if the target is on another file system (EXDEV),
                // or if the source is a mount point. Renaming a mount point fails with EBUSY, or with EACCES
                // if root owns the underlying directory.
                guard error.code == EXDEV || (isDirectory && [EBUSY, EACCES].contains(error.code)) else {
                    throw error
                }
            }
        }
        if isDirectory {
            try move(subpath, from: old, to: new)
            try removeIfEmpty(old)
        } else {
            try copyFile(old, to: new)
            try system("unlink", old) { unlink(old) }
        }
    }

    /// Durably copies Postgres's files from the directory `old` to the directory `new`, which must exist.
    static func copy(_ subpath: String, from old: String, to new: String) throws {
        for name in try names(in: old, as: subpath) {
            let (inner, source, target) = (child(name, of: subpath), "\(old)/\(name)", "\(new)/\(name)")
            if try isDirectory(inner, source) {
                try Files.makeDirectory(target, mode: try Files.mode(of: source))
                try copy(inner, from: source, to: target)
            } else {
                try copyFile(source, to: target)
            }
        }
        try Files.syncDirectory(new)
    }

    /// Durably removes Postgres's files from `directory`.
    package static func remove(_ subpath: String = "", in directory: String) throws {
        let names = try names(in: directory, as: subpath)
        for name in names {
            let (inner, path) = (child(name, of: subpath), "\(directory)/\(name)")
            if directories.contains(inner) {
                try remove(inner, in: path)
            } else if try isDirectory(inner, path) {
                try remove(inner, in: path)
                try removeIfEmpty(path)
            } else if try Files.isPresent(path) {
                try system("unlink", path) { unlink(path) }
            }
        }
        if !names.isEmpty { try Files.syncDirectory(directory) }
    }

    /// Removes the directory at `path` if it is empty. A symbolic link, a mount point, or a directory that
    /// still contains files is left in place without an error.
    package static func removeIfEmpty(_ path: String) throws(SystemError) {
        do { try system("rmdir", path) { rmdir(path) } } catch {
            guard [ENOTDIR, EBUSY, ENOTEMPTY, EEXIST].contains(error.code) else { throw error }
        }
    }

    private static func child(_ name: String, of subpath: String) -> String {
        subpath.isEmpty ? name : "\(subpath)/\(name)"
    }

    /// Whether `path` should be treated as a directory. A symbolic link is followed only if it is a database
    /// directory under base, because any other link could point to files that do not belong to Postgres.
    private static func isDirectory(_ subpath: String, _ path: String) throws -> Bool {
        try Files.directory(of: subpath) == "base"
            ? Files.leadsToDirectory(path) : Files.kindIfPresent(path) == S_IFDIR
    }

    private static func copyFile(_ old: String, to new: String) throws {
        if let target = try Files.targetIfLink(old) { return try Files.replaceLink(new, to: target) }
        guard try Files.kindIfPresent(old) == S_IFREG else {
            throw PostgresError.refused(
                "copying \(old)", "only regular files and links can be copied: remove this file")
        }
        try Files.copyDurably(old, to: new)
        let mode = try Files.mode(of: old)
        try system("chmod", new) { chmod(new, mode) }
    }
}
