public import Consensus
internal import Glibc
internal import Platform
internal import Supervision

/// A function that fetches one chunk of a `CatalogArchive` file from the given member, and blocks until the
/// chunk has arrived. A chunk that is shorter than `CatalogArchivePiece.bytes` is the last of its file.
public typealias CatalogArchiveSource = @Sendable (MemberID, CatalogArchivePiece) throws -> [UInt8]

/// A request for one chunk of a file in a `CatalogArchive`. A standby sends it to the member that ran
/// pg_upgrade.
public struct CatalogArchivePiece: Codable, Sendable {
    /// The size of a chunk in bytes. A chunk of this size still fits into one message between agents after
    /// base64 encoding.
    public static let bytes = 128 << 10

    let upgrade: String
    let name: String
    let offset: UInt64

    /// Reads the requested chunk from disk, on the member that created the archive. This call blocks.
    public func read(of instance: PostgresInstance) throws -> [UInt8] {
        let files = UpgradeFiles(instance: instance)
        guard let stage = try files.record()?.stage, stage.id == upgrade, stage.system != nil,
            try Files.list(files.catalogArchive).contains(name)
        else {
            throw PostgresError.refused(
                "fetching the upgraded catalogs (\(name))",
                "the member that ran pg_upgrade does not have this file of the major upgrade")
        }
        return try Files.read("\(files.catalogArchive)/\(name)", at: offset, count: Self.bytes)
    }
}

/// The files with which a standby reproduces the primary's upgraded data directory after `pg_upgrade --link`,
/// without copying the tables (docs/internals/upgrade.md: Files of an upgrade).
///
/// One file lists the data files that pg_upgrade has hard-linked, so that the standby can link its own copies
/// in the same way. All other files, mainly the catalogs, are in tar archives: one for the data directory and
/// one for each tablespace.
struct CatalogArchive {
    let files: UpgradeFiles
    /// The PostgreSQL major version to which the cluster is being upgraded.
    let major: Int

    private static let listName = "links"
    private static let mostListBytes = 1 << 30
    /// The `StorageLocation.name` of the main data directory. The name of every other `StorageLocation` is a
    /// tablespace's OID.
    private static let main = "data"

    private var instance: PostgresInstance { files.instance }

    /// A storage location: the main data directory or one tablespace. `old` and `new` are the directories
    /// that hold its files for the old and the new Postgres version.
    private struct StorageLocation {
        let name: String
        let old: String
        let new: String
    }

    private func places() throws -> [StorageLocation] {
        try [StorageLocation(name: Self.main, old: instance.dataDirectory, new: files.newData)]
            + Tablespace.linked(from: instance.dataDirectory).map {
                StorageLocation(name: $0.oid, old: $0.path, new: $0.path)
            }
    }

    /// Returns the first line of the list of linked files, which holds the system identifier and the last
    /// checkpoint's LSN. If a standby gets the same line from its own control file, its data files match
    /// those of the primary.
    private static func heading(_ control: ControlData) -> String {
        "system \(control.systemIdentifier), checkpoint \(control.checkpoint)"
    }

    // MARK: on the primary

    /// Writes the list of linked files and the tar archives, after pg_upgrade has run on the primary.
    ///
    /// - Parameter control: The control file of the old data, as it was before pg_upgrade started the old
    ///   server.
    func pack(after control: ControlData) throws {
        try Files.makeDirectory(files.catalogArchive)
        let version = try DataDirectory.version(instance)
        var list = [Self.heading(control)]
        for place in try places() {
            let isMain = place.name == Self.main
            var linked: [[UInt64]: String] = [:]
            try Self.walk(
                isMain ? ["base", "global"] : Tablespace.contents(place.old, version: version), in: place.old
            ) {
                if $1.st_nlink > 1 { linked[[UInt64($1.st_dev), UInt64($1.st_ino)]] = $0 }
            }
            var packed = isMain ? ["pg_replslot", "pg_tblspc"] : []
            let tops =
                isMain
                ? PostgresFiles.directories.filter { !packed.contains($0) } + ["PG_VERSION"]
                : try Tablespace.contents(place.new, version: String(major))
            try Self.walk(tops, in: place.new) { path, status in
                guard status.st_mode & S_IFMT == S_IFREG,
                    let old = linked[[UInt64(status.st_dev), UInt64(status.st_ino)]]
                else { return packed.append(path) }
                let need = Self.isOnEveryStandby(path, status, in: place.new) ? "needed" : "optional"
                list.append("\(place.name) \(old) \(path) \(need)")
            }
            try archive(packed, of: place)
        }
        try Files.replace("\(files.catalogArchive)/\(Self.listName)", list.joined(separator: "\n") + "\n")
    }

    /// Returns whether every standby must have the data file at `path`. A standby may lack free space maps,
    /// visibility maps, empty segment files and the files of unlogged relations.
    private static func isOnEveryStandby(_ path: String, _ status: stat, in root: String) -> Bool {
        let name = path.split(separator: "/").last ?? ""
        guard status.st_size > 0, !name.contains("_") else { return false }
        return !Files.exists("\(root)/\(Files.directory(of: path))/\(name.prefix { $0 != "." })_init")
    }

    /// Calls `visit` for each of `paths`, which are relative to `root`, and recursively for everything below
    /// them. A directory is visited before its contents.
    private static func walk(_ paths: [String], in root: String, _ visit: (String, stat) -> Void) throws {
        for path in paths {
            var status = stat()
            try system("stat", "\(root)/\(path)") { stat("\(root)/\(path)", &status) }
            visit(path, status)
            guard status.st_mode & S_IFMT == S_IFDIR else { continue }
            let names = try Files.list("\(root)/\(path)").filter { $0 != "lost+found" }
            try walk(names.map { "\(path)/\($0)" }, in: root, visit)
        }
    }

    private func archive(_ paths: [String], of place: StorageLocation) throws {
        let names = files.place.directory + "/names"
        try Files.replace(names, paths.map { $0 + "\n" }.joined())
        try Self.tar(
            ["--no-recursion", "--files-from=\(names)"], in: place.new,
            to: "\(files.catalogArchive)/\(place.name).tar.gz")
    }

    static func tar(_ selection: [String], in directory: String, to archive: String) throws {
        let words = [
            "--create", "--use-compress-program=gzip -1", "--file=\(archive)", "--directory=\(directory)",
        ]
        try UpgradeFiles.run("/bin/tar", words + selection)
    }

    // MARK: on a standby

    /// Builds the standby's new data directory from the primary's tar archives and from hard links to the
    /// standby's own data files. The old data directory is not modified.
    ///
    /// - Parameter fetch: Downloads the file with the given name from the primary into the directory
    ///   `files.catalogArchive`.
    func unpack(on control: ControlData, fetch: (String) throws -> Void) throws {
        try Files.makeDirectory(files.catalogArchive)
        try Files.makeDirectory(files.newData, mode: Files.mode(of: instance.dataDirectory))
        try fetch(Self.listName)
        let list = try Files.readText("\(files.catalogArchive)/\(Self.listName)", limit: Self.mostListBytes)
        let lines = list.utf8.split(separator: UInt8(ascii: "\n"))
        let heading = lines.first.map { String(Substring($0)) } ?? ""
        guard control.state == .shutDownInRecovery, heading == Self.heading(control) else {
            throw PermanentFailure(
                "this standby was not shut down at the same WAL position as the primary "
                    + "(standby: \(Self.heading(control)); primary: \(heading))"
            )
        }
        let places = try places()
        for place in places {
            try fetch("\(place.name).tar.gz")
            let archive = "--file=\(files.catalogArchive)/\(place.name).tar.gz"
            try UpgradeFiles.run(
                "/bin/tar",
                ["--extract", "--gzip", "--same-permissions", archive, "--directory=\(place.new)"])
            if place.name == Self.main { continue }
            try Tablespace(oid: place.name, path: place.new).relink(in: files.newData, to: place.new)
        }
        for line in lines.dropFirst() {
            let words = line.split(separator: UInt8(ascii: " ")).map { String(Substring($0)) }
            guard words.count == 4, let place = places.first(where: { $0.name == words[0] }) else {
                throw PermanentFailure(
                    "the primary's list of data files has an entry that is malformed, or that is for a "
                        + "tablespace that this standby lacks. The entry is '\(words.joined(separator: " "))'"
                )
            }
            let old = "\(place.old)/\(words[1])"
            if words[3] == "optional", try !Files.isPresent(old) { continue }
            try Files.link(old, to: "\(place.new)/\(words[2])")
        }
    }
}
