internal import Glibc
internal import Platform

/// The old data that a clone or a major upgrade has replaced. The old data is kept in
/// `<data_directory>.previous` until the new data is known to be valid. WAL and tablespaces that are on other
/// disks are kept on those disks.
struct PreviousDataDirectory {
    let instance: PostgresInstance

    /// The temporary path of the old data's directory while files are still being moved into it.
    private var partial: String { instance.previousDirectory + ".unfinished" }

    /// Moves Postgres's files from the data directory to `<data_directory>.previous`. Before any file is
    /// moved, `tornMarker` is created to mark the data directory as incomplete.
    func moveDataAside() throws {
        try Files.makeDirectory(partial)
        if let path = try WALStorage(instance: instance).present, try Files.leadsToDirectory(path) {
            let kept = "\(path)/\(WALStorage.previousName)"
            try Files.removeTree(kept)
            try Files.makeDirectories(kept, mode: 0o700)
            try Files.replaceLink(partial + "/pg_wal", to: kept)
        }
        // PG_VERSION and the configuration files are copied, so that an operator can start Postgres on the
        // old data.
        for name in try Files.list(instance.dataDirectory)
        where name == "PG_VERSION" || name.hasSuffix(".conf") {
            let file = instance.data(name)
            guard try Files.kindIfPresent(file) == S_IFREG, access(file, R_OK) == 0 else { continue }
            try Files.copyDurably(file, to: "\(partial)/\(name)")
        }
        try Files.syncDirectory(Files.directory(of: partial))
        try Files.replaceDurably(instance.tornMarker, [])
        try finishMovingDataAside()
    }

    /// Completes the move that `moveDataAside` began, also after an interruption. If `moveDataAside` was
    /// interrupted before it created `tornMarker`, no file has moved yet, and the temporary directory is
    /// removed instead.
    func finishMovingDataAside() throws {
        guard try Files.isPresent(partial) else { return }
        guard try Files.isPresent(instance.tornMarker) else { return try Files.removeTree(partial) }
        try PostgresFiles.move(from: instance.dataDirectory, to: partial)
        try Files.renameDurably(partial, to: instance.previousDirectory)
    }

    /// The existing directories that hold the old data's WAL.
    private func keptWAL() throws -> [String] {
        let linked = try Files.targetIfLink(instance.previousDirectory + "/pg_wal")
        let paths = [
            linked, try WALStorage(instance: instance).wanted.map { "\($0)/\(WALStorage.previousName)" },
        ]
        return try paths.compactMap { $0 }.filter {
            try $0.hasSuffix("/" + WALStorage.previousName) && Files.isPresent($0)
        }
    }

    var exists: Bool { get throws { try Files.isPresent(instance.previousDirectory) || !keptWAL().isEmpty } }

    /// The Postgres major version of the old data. It is nil if there is no old data.
    var version: String? {
        (try? Files.readText(instance.previousDirectory + "/PG_VERSION", limit: 64))?.filter(\.isNumber)
    }

    private var keepMarker: String { instance.previousDirectory + "/matriarch.keep" }

    /// Whether the old data is marked to be kept, because it contains something that the new data lacks. Only
    /// an operator may remove such data.
    var isKept: Bool { !Files.isMissing(keepMarker) }

    func keep(because reason: String) throws {
        guard try Files.isPresent(instance.previousDirectory), !isKept else { return }
        try Files.replaceDurably(keepMarker, Array((reason + "\n").utf8))
        Log.warning(
            "the old data directory \(instance.previousDirectory) stays until you remove it: \(reason)")
    }

    /// Renames old data that is marked to be kept, including its WAL and tablespaces, so that
    /// `<data_directory>.previous` is free for the next clone or upgrade. If the call is interrupted, the
    /// next call continues the work.
    func setAsideIfKept() throws {
        guard isKept else { return }
        let directory = instance.previousDirectory
        // The suffix is a timestamp, so that no name is used twice. A reused name could collide, because an
        // operator may have removed earlier data but left its tablespace directories behind.
        let suffix = ".\(Files.stamp(keepMarker)?.changed ?? 0)"
        let spaces = try Tablespace.linked(from: directory).map { "pg_tblspc/" + $0.oid }
        for link in (spaces + ["pg_wal"]).map({ "\(directory)/\($0)" }) {
            guard let target = try Files.targetIfLink(link),
                [Tablespace.previousName, WALStorage.previousName].contains(where: target.hasSuffix)
            else { continue }
            if !Files.isMissing(target) { try Files.renameDurably(target, to: target + suffix) }
            try Files.replaceLink(link, to: target + suffix)
        }
        try Files.renameDurably(directory, to: directory + suffix)
        Log.notice(
            "\(directory), which holds data from before an earlier clone or upgrade, was renamed to "
                + "\(directory + suffix) to free the name. Remove it when you no longer need that data")
    }

    /// Removes the old data, including its WAL and tablespaces. Data that is marked to be kept is only
    /// renamed.
    ///
    /// - Parameter version: The Postgres major version of the current data, which stays.
    func remove(version: String) throws {
        try setAsideIfKept()
        if let own = self.version, own != version {
            for space in try Tablespace.linked(from: instance.previousDirectory) { try space.remove(own) }
        }
        try Tablespace.discard(
            of: instance.previousDirectory, staying: instance.dataDirectory, version: version)
        for directory in try keptWAL() { try Files.removeTree(directory) }
        try Files.removeTree(instance.previousDirectory)
    }
}
