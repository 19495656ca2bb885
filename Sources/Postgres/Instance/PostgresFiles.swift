internal import Glibc
package import Platform

/// The part of a data directory that belongs to Postgres. Rewinds and clones replace this part and touch
/// nothing else (docs/internals/rejoin.md: Whose files).
///
/// A `subpath` is a path within the data directory, such as "base/5"; "" is the data directory itself.
package enum PostgresFiles {
    /// These directories never move, only their contents do, because each may be a link or a mount point.
    package static let directories = [
        "base", "global", "pg_commit_ts", "pg_dynshmem", "pg_logical", "pg_multixact", "pg_notify",
        "pg_replslot", "pg_serial", "pg_snapshots", "pg_stat", "pg_stat_tmp", "pg_subtrans", "pg_tblspc",
        "pg_twophase", "pg_wal", "pg_xact",
    ]

    /// Files that describe the data and have no meaning without it. PG_VERSION is not among them: it chooses
    /// the programs also while there is no data.
    private static let companions = [
        "backup_label", "backup_label.old", "backup_manifest", "tablespace_map", "tablespace_map.old",
        PostmasterFile.name, "postmaster.opts", "current_logfiles", "standby.signal", "recovery.signal",
        "promote", "matriarch.founding", "matriarch_upstream.conf", SlotRecord.fileName,
        SlotFiles.fetchedName,
    ]

    /// The names that Postgres uses in these subpaths, as regular expressions that Swift and Postgres read
    /// alike. In other subpaths all names except `lost+found` are Postgres's.
    static let patterns = [
        "base": "[0-9]+",
        "global": "[0-9]+(_fsm|_vm|_init)?([.][0-9]+)?|pg_control|pg_filenode[.]map([.]tmp)?"
            + "|pg_internal[.]init([.][0-9]+)?",
        "pg_tblspc": "[0-9]+",
        "pg_wal": "[0-9A-F]{24}([.]partial|[.][0-9A-F]{8}[.]backup)?|[0-9A-F]{8}[.]history"
            + "|archive_status|summaries|xlogtemp[.][0-9]+|RECOVERYXLOG|RECOVERYHISTORY",
    ]

    /// The names in `directory` that are Postgres's, if it is the given subpath of a data directory.
    package static func names(in directory: String, as subpath: String) throws -> [String] {
        let names = try Files.listIfPresent(directory)
        if subpath.isEmpty { return (directories + companions).filter(names.contains) }
        guard let pattern = patterns[subpath] else { return names.filter { $0 != "lost+found" } }
        let expression = try Regex(pattern)
        return names.filter { $0.wholeMatch(of: expression) != nil }
    }

    /// Moves Postgres's files from one directory into another, durably; between disks by copying.
    static func move(_ subpath: String = "", from old: String, to new: String) throws {
        if !Files.exists(new) { try Files.makeDirectory(new, mode: try Files.mode(of: old) | 0o700) }
        let names = try names(in: old, as: subpath)
        for name in names { try moveEntry(child(name, of: subpath), "\(old)/\(name)", to: "\(new)/\(name)") }
        if !names.isEmpty { for directory in [new, old] { try Files.syncDirectory(directory) } }
    }

    /// Moves one file, link or directory. A link to a directory of Postgres and a mount point stay, emptied.
    static func moveEntry(_ subpath: String, _ old: String, to new: String) throws {
        if directories.contains(subpath) {
            if Files.isDirectory(old) { try move(subpath, from: old, to: new) }
            return
        }
        let isDirectory = isDirectory(subpath, old)
        if !isDirectory || (Files.kind(of: old) == S_IFDIR && !Files.exists(new)) {
            do throws(SystemError) { return try Files.move(old, to: new) } catch {
                // A mount point is busy, or forbidden where the directory below it is root's.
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

    /// Copies Postgres's files into a directory that is there, durably.
    static func copy(_ subpath: String, from old: String, to new: String) throws {
        for name in try names(in: old, as: subpath) {
            let (inner, source, target) = (child(name, of: subpath), "\(old)/\(name)", "\(new)/\(name)")
            if isDirectory(inner, source) {
                try Files.makeDirectory(target, mode: try Files.mode(of: source))
                try copy(inner, from: source, to: target)
            } else {
                try copyFile(source, to: target)
            }
        }
        try Files.syncDirectory(new)
    }

    /// Removes Postgres's files from a directory, durably.
    package static func remove(_ subpath: String = "", in directory: String) throws {
        let names = try names(in: directory, as: subpath)
        for name in names {
            let (inner, path) = (child(name, of: subpath), "\(directory)/\(name)")
            if directories.contains(inner) {
                try remove(inner, in: path)
            } else if isDirectory(inner, path) {
                try remove(inner, in: path)
                try removeIfEmpty(path)
            } else if Files.exists(path) {
                try system("unlink", path) { unlink(path) }
            }
        }
        if !names.isEmpty { try Files.syncDirectory(directory) }
    }

    /// A link, a mount point and a directory with somebody's files in it stay.
    package static func removeIfEmpty(_ path: String) throws(SystemError) {
        do { try system("rmdir", path) { rmdir(path) } } catch {
            guard [ENOTDIR, EBUSY, ENOTEMPTY, EEXIST].contains(error.code) else { throw error }
        }
    }

    private static func child(_ name: String, of subpath: String) -> String {
        subpath.isEmpty ? name : "\(subpath)/\(name)"
    }

    /// Of the links, only one that stands for a database is followed: any other may lead anywhere.
    private static func isDirectory(_ subpath: String, _ path: String) -> Bool {
        Files.directory(of: subpath) == "base" ? Files.isDirectory(path) : Files.kind(of: path) == S_IFDIR
    }

    private static func copyFile(_ old: String, to new: String) throws {
        if let target = Files.target(of: old) { return try Files.replaceLink(new, to: target) }
        guard Files.kind(of: old) == S_IFREG else {
            throw PostgresError.refused(
                "copying \(old)", "only regular files and links can be copied: remove this file")
        }
        try Files.copyDurably(old, to: new)
        let mode = try Files.mode(of: old)
        try system("chmod", new) { chmod(new, mode) }
    }
}
