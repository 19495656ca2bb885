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

    /// - Parameter version: that of the data which stays.
    func remove(version: String) throws {
        if let own = self.version, own != version {
            for space in Tablespace.linked(from: instance.previousDirectory) { try space.remove(own) }
        }
        try Tablespace.discard(
            of: instance.previousDirectory, staying: instance.dataDirectory, version: version)
        for directory in keptWAL { try Files.removeTree(directory) }
        try Files.removeTree(instance.previousDirectory)
    }
}
