public import Consensus
internal import Glibc
internal import Platform
internal import Supervision

/// Fetches a piece of a member's `CatalogArchive`, and waits for it. An empty piece is the file's end.
public typealias CatalogArchiveSource = @Sendable (MemberID, CatalogArchivePiece) throws -> [UInt8]

/// One piece of one file of a `CatalogArchive`.
public struct CatalogArchivePiece: Codable, Sendable {
    /// In base64 so many bytes fit into a frame between agents.
    public static let bytes = 128 << 10

    let upgrade: String
    let name: String
    let offset: UInt64

    /// Reads the piece on the member that has packed it. This call waits for the disk.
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

/// What a standby needs to arrive at the primary's new data directory without a copy of the tables: a list of
/// the files that pg_upgrade has linked, and an archive of all others for the data directory and for each
/// tablespace (docs/internals/upgrade.md: Files of an upgrade).
struct CatalogArchive {
    let files: UpgradeFiles
    /// The new version.
    let major: Int

    private static let listName = "links"
    private static let mostListBytes = 1 << 30
    /// The name of the data directory among the places, which are otherwise named by a tablespace's OID.
    private static let main = "data"

    private var instance: PostgresInstance { files.instance }

    /// The directories that hold one place's files of the old and of the new version.
    private struct Place {
        let name: String
        let old: String
        let new: String
    }

    private func places() throws -> [Place] {
        try [Place(name: Self.main, old: instance.dataDirectory, new: files.newData)]
            + Tablespace.linked(from: instance.dataDirectory).map {
                Place(name: $0.oid, old: $0.path, new: $0.path)
            }
    }

    /// The first line of the list. A standby's files equal the primary's if its own line is the same.
    private static func heading(_ control: ControlData) -> String {
        "system \(control.systemIdentifier), checkpoint \(control.checkpoint)"
    }

    // MARK: on the primary

    /// - Parameter control: the old data's, from before pg_upgrade started it.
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

    /// A standby may lack free space maps, visibility maps, empty segments and unlogged relations.
    private static func isOnEveryStandby(_ path: String, _ status: stat, in root: String) -> Bool {
        let name = path.split(separator: "/").last ?? ""
        guard status.st_size > 0, !name.contains("_") else { return false }
        return !Files.exists("\(root)/\(Files.directory(of: path))/\(name.prefix { $0 != "." })_init")
    }

    /// Visits the named entries of a directory and all below them, parents first.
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

    private func archive(_ paths: [String], of place: Place) throws {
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

    /// Builds the new data directory. The old one is only read.
    ///
    /// - Parameter fetch: brings the archive's file of this name to `files.catalogArchive`.
    func unpack(on control: ControlData, fetch: (String) throws -> Void) throws {
        try Files.makeDirectory(files.catalogArchive)
        try Files.makeDirectory(files.newData, mode: Files.mode(of: instance.dataDirectory))
        try fetch(Self.listName)
        let list = try Files.readText("\(files.catalogArchive)/\(Self.listName)", limit: Self.mostListBytes)
        let lines = list.utf8.split(separator: UInt8(ascii: "\n"))
        let heading = lines.first.map { String(Substring($0)) } ?? ""
        guard control.state == .shutDownInRecovery, heading == Self.heading(control) else {
            throw Impossible(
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
                throw Impossible(
                    "the primary's list of data files has an entry that is malformed, or that is for a "
                        + "tablespace that this standby lacks. The entry is '\(words.joined(separator: " "))'"
                )
            }
            let old = "\(place.old)/\(words[1])"
            if words[3] == "optional", !Files.exists(old) { continue }
            try Files.link(old, to: "\(place.new)/\(words[2])")
        }
    }
}
