internal import Glibc
internal import Platform
public import Postgres

/// Checks and creates the target directory of `matriarch restore`.
public struct RestoreDestination {
    /// The directory's absolute path, with symbolic links resolved.
    public let path: String

    public init(_ path: String) { self.path = Restore.resolved(path) }

    /// The path of the target directory if it exists, or else the path of its nearest existing parent.
    public var existingPart: String {
        var part = path
        while !Files.exists(part), part != "/" { part = Files.directory(of: part) }
        return part
    }

    /// Throws unless the directory is missing, is empty, or holds an unfinished restore.
    public func checkEmpty() throws {
        guard !path.utf8.contains(where: { $0 < 0x20 }) else {
            throw BackupError("the directory's name has a line break or a control character")
        }
        guard Files.isDirectory(existingPart) else { throw BackupError("\(existingPart) is not a directory") }
        guard existingPart == path, Restore.unfinished(in: path) == nil,
            try !Restore.wasKilledEarly(in: path),
            try Files.list(path).contains(where: { $0 != "lost+found" })
        else { return }
        throw BackupError("\(path) is not empty: a restore needs a new or an empty directory")
    }

    /// Throws if the target directory is inside one of this member's own directories, or contains one.
    ///
    /// - Parameter others: Further directories that the restore must not write into.
    public func checkApart(from instance: PostgresInstance, and others: [String]) throws {
        let data = instance.dataDirectory
        let own = [data, data + "/pg_wal", instance.walDirectory ?? data, instance.runtimeDirectory]
        let tablespaces = try Tablespace.linked(from: data).map(\.path)
        for other in (own + instance.pathsBesideData + others + tablespaces).map(Restore.resolved) {
            let (mine, theirs) = (path.split(separator: "/"), other.split(separator: "/"))
            guard mine.starts(with: theirs) || theirs.starts(with: mine) else { continue }
            throw BackupError(
                "\(path) is inside or contains \(other), one of the cluster's directories: choose "
                    + "another directory"
            )
        }
    }

    /// Creates the directory if it is missing, and sets its mode to 0700. If the process runs as root, it
    /// also makes `user` the directory's owner.
    public func make(for user: (uid: UInt32, gid: UInt32)) throws {
        let mask = umask(0o022)
        defer { umask(mask) }
        try Files.makeDirectories(path, mode: 0o755)
        let descriptor = try system("open", path) {
            open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
        }
        defer { close(descriptor) }
        if geteuid() == 0 { try system("chown", path) { fchown(descriptor, user.uid, user.gid) } }
        try system("chmod", path) { fchmod(descriptor, 0o700) }
    }

    /// Removes the empty directories that `make` created below the path `existing`.
    public func removeCreatedDirectories(below existing: String) throws {
        var part = path
        while part != existing, part != "/" {
            if Files.exists(part) { try system("rmdir", part) { rmdir(part) } }
            part = Files.directory(of: part)
        }
    }
}
