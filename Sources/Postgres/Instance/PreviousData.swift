internal import Glibc
internal import Platform

/// The data that a clone or a major upgrade replaced. It is kept in `<data_directory>.previous` until the
/// new data is valid; its WAL and its tablespaces stay on their disks.
struct PreviousData {
    let instance: PostgresInstance

    /// The name of the directory while it is being filled.
    private var partial: String { instance.previousDirectory + ".unfinished" }

    /// Moves Postgres's files out of the data directory, which is marked as torn first.
    func take() throws {
        try Files.makeDirectory(partial)
        if let path = WALStorage(instance: instance).present, Files.isDirectory(path) {
            let kept = "\(path)/\(WALStorage.previousName)"
            try Files.removeTree(kept)
            try Files.makeDirectories(kept, mode: 0o700)
            try Files.replaceLink(partial + "/pg_wal", to: kept)
        }
        // With these files an operator can start Postgres on the old data.
        for name in try Files.list(instance.dataDirectory)
        where name == "PG_VERSION" || name.hasSuffix(".conf") {
            let file = instance.data(name)
            guard Files.kind(of: file) == S_IFREG, access(file, R_OK) == 0 else { continue }
            try Files.copyDurably(file, to: "\(partial)/\(name)")
        }
        try Files.syncDirectory(Files.directory(of: partial))
        try Files.replaceDurably(instance.tornMarker, [])
        try finishTaking()
    }

    /// Ends a `take` that was interrupted.
    func finishTaking() throws {
        guard Files.exists(partial) else { return }
        guard Files.exists(instance.tornMarker) else { return try Files.removeTree(partial) }
        try PostgresFiles.move(from: instance.dataDirectory, to: partial)
        try Files.renameDurably(partial, to: instance.previousDirectory)
    }

    /// The existing directories that hold the old data's WAL.
    private var keptWAL: [String] {
        let linked = Files.target(of: instance.previousDirectory + "/pg_wal")
        let paths = [
            linked, WALStorage(instance: instance).wanted.map { "\($0)/\(WALStorage.previousName)" },
        ]
        return paths.compactMap { $0 }.filter {
            $0.hasSuffix("/" + WALStorage.previousName) && Files.exists($0)
        }
    }

    var exists: Bool { Files.exists(instance.previousDirectory) || !keptWAL.isEmpty }

    /// The major version of the old data; nil when there is none.
    var version: String? {
        (try? Files.readText(instance.previousDirectory + "/PG_VERSION", limit: 64))?.filter(\.isNumber)
    }

    private var keepMarker: String { instance.previousDirectory + "/matriarch.keep" }

    /// The old data has something that the new data lacks, so only an operator removes it.
    var isKept: Bool { !Files.isMissing(keepMarker) }

    func keep(because reason: String) throws {
        guard Files.exists(instance.previousDirectory), !isKept else { return }
        try Files.replaceDurably(keepMarker, Array((reason + "\n").utf8))
        Log.warning(
            "the old data directory \(instance.previousDirectory) stays until you remove it: \(reason)")
    }

    /// Frees the place of kept data, with its WAL and tablespaces, for the next data that is replaced. An
    /// interrupted call is continued by the next.
    func setAsideIfKept() throws {
        guard isKept else { return }
        let directory = instance.previousDirectory
        // An operator may have removed earlier data without its tablespaces, so no name is used twice.
        let suffix = ".\(Files.stamp(keepMarker)?.changed ?? 0)"
        let spaces = try Tablespace.linked(from: directory).map { "pg_tblspc/" + $0.oid }
        for link in (spaces + ["pg_wal"]).map({ "\(directory)/\($0)" }) {
            guard let target = Files.target(of: link),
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

    /// Kept data is only set aside.
    ///
    /// - Parameter version: that of the data which stays.
    func remove(version: String) throws {
        try setAsideIfKept()
        if let own = self.version, own != version {
            for space in try Tablespace.linked(from: instance.previousDirectory) { try space.remove(own) }
        }
        try Tablespace.discard(
            of: instance.previousDirectory, staying: instance.dataDirectory, version: version)
        for directory in keptWAL { try Files.removeTree(directory) }
        try Files.removeTree(instance.previousDirectory)
    }
}
