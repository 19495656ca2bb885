internal import Glibc
internal import Platform
internal import Postgres

/// Checks whether the data directory that `matriarch adopt` takes over can be moved to the agent's
/// `data_directory`, and moves it.
struct AdoptedDirectoryMove {
    let instance: PostgresInstance
    /// A copy of `instance` whose data directory is the path at which the data is before the move.
    let old: PostgresInstance

    /// Whether the data is already at the agent's `data_directory`, so that it does not need to move.
    var stays: Bool { Files.isSame(old.dataDirectory, instance.dataDirectory) }

    private var staying: String {
        "set data_directory = '\(old.dataDirectory)' to leave the data where it is"
    }

    /// Returns the reasons why the data cannot be used at `data_directory`, each with its remedy.
    func obstacles() throws -> [String] {
        var found: [String] = []
        for other in [instance.dataDirectory, instance.adoptedDirectory]
        where !Files.isSame(other, old.dataDirectory) {
            var there = instance
            there.dataDirectory = other
            if !DataDirectory.isAbsent(there) {
                found.append(
                    "\(other) already contains data, and adopt needs that path: move that directory "
                        + "away first")
            }
        }
        let data = instance.dataDirectory
        if !stays, Files.isMountPoint(data) || Files.target(of: data) != nil {
            found.append(
                "adopt must move the data to data_directory (\(data)), but that path is a mount "
                    + "point or a symbolic link. Set data_directory to a subdirectory of that path")
        }
        let (from, to) = (Files.directory(of: old.dataDirectory), Files.directory(of: instance.dataDirectory))
        // The parent directories must be writable, because the agent creates marker files and clones next to
        // the data directory.
        for path in Set([from, to]).sorted() where access(path, W_OK | X_OK) != 0 {
            found.append(
                "\(CurrentUser.name) must be able to write in \(path). Run: install -d -o "
                    + "\(CurrentUser.name) \(path)")
        }
        if Files.isMountPoint(old.dataDirectory) {
            found.append(
                "\(old.dataDirectory) is a mount point, which Matriarch can't replace when it "
                    + "clones this node. Move its files into a subdirectory on that disk, and set "
                    + "data_directory to that subdirectory")
        } else if !stays, Files.exists(to), try !canRename(from, to) {
            found.append(
                "\(old.dataDirectory) is not on the same file system as data_directory "
                    + "(\(instance.dataDirectory)): \(staying)")
        }
        return found
    }

    /// Returns whether the data directory can be moved from the directory `from` to `to` with rename(2).
    ///
    /// Comparing device numbers is not enough, because two mounts of the same disk have the same number. So a
    /// rename of "." is attempted too. Linux always refuses that rename, but it compares the mounts first and
    /// fails with EXDEV if they differ.
    private func canRename(_ from: String, _ to: String) throws(SystemError) -> Bool {
        let devices = try [old.dataDirectory, to].map { path throws(SystemError) in
            var status = stat()
            try system("stat", path) { stat(path, &status) }
            return status.st_dev
        }
        return devices[0] == devices[1] && (rename(from + "/.", to + "/.") == 0 || errno != EXDEV)
    }

    /// Returns whether `text` contains a path that would point somewhere else after the data directory has
    /// moved.
    func isBrokenByMove(_ text: String) -> Bool {
        if stays { return false }
        let words = text.split { " \t'\"=:,;()<>".contains($0) }
        return words.contains { $0.hasPrefix("../") || ($0 + "/").hasPrefix(old.dataDirectory + "/") }
    }

    func obstacle(_ what: String) -> String {
        "\(what) would break, because adopt would move the data directory. Either make it "
            + "independent of the data directory's location, or \(staying)"
    }

    func linkObstacles() throws -> [String] {
        let spaces = try PostgresFiles.names(in: old.data("pg_tblspc"), as: "pg_tblspc").map {
            "pg_tblspc/\($0)"
        }
        return (PostgresFiles.directories + spaces).compactMap { name in
            guard let target = Files.target(of: old.data(name)) else { return nil }
            guard Files.isDirectory(old.data(name)) else {
                return "\(old.data(name)) is a link to \(target), which does not exist: mount the disk "
                    + "that holds it"
            }
            return isBrokenByMove(target) ? obstacle("the link \(old.data(name)) to \(target)") : nil
        }
    }

    /// Moves the data. A standby's data goes to `data_directory`. A primary's data goes to
    /// `<data_directory>.adopted`, where it stays until the agent has created the cluster.
    ///
    /// - Returns: The new path of the data.
    func move(isStandby: Bool) throws -> String {
        let target = isStandby ? instance.dataDirectory : instance.adoptedDirectory
        if Files.isSame(old.dataDirectory, target) { return target }
        try Files.renameDurably(old.dataDirectory, to: target)
        try Files.syncDirectory(Files.directory(of: old.dataDirectory))
        return target
    }
}
