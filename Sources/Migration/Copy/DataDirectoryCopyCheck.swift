internal import Platform
internal import Postgres
internal import Supervision

/// Checks that a copy of a member's data directory is complete, and that it shares no files with another data
/// directory.
struct DataDirectoryCopyCheck {
    let copy: PostgresInstance
    let doing: String

    private var directory: String { copy.dataDirectory }

    func checkComplete() throws {
        let marks = [RewindTarget.name, "matriarch.new_wal", "matriarch.old_wal"].map(copy.data)
        if let mark = ([copy.tornMarker] + marks).first(where: Files.exists) {
            throw refusal(
                "the copy may be incomplete. \(mark) shows that it was taken while the member was "
                    + "being cloned, being rewound, or moving its WAL directory. Adopt another copy")
        }
        for subpath in try subpaths() where !Files.isDirectory(copy.data(subpath)) {
            guard let target = Files.target(of: copy.data(subpath)) else { continue }
            throw refusal(
                "\(subpath) is a link to \(target), which does not exist. Restore the linked "
                    + "directory to \(target). If you restored it elsewhere, correct the link")
        }
        for subpath in ["base", "global", "pg_xact", "pg_wal"]
        where try PostgresFiles.names(in: copy.data(subpath), as: subpath).isEmpty {
            throw refusal(
                "\(subpath) is missing or empty, so the copy is incomplete. Copy all disks of the member "
                    + "at the same instant, while the member is not being cloned or rewound")
        }
        if Files.exists(copy.data("backup_label")), Files.size(of: copy.data("tablespace_map")) ?? 0 > 0 {
            throw refusal(
                "the copy's tablespace_map lists the original server's directories. First point the links "
                    + "in pg_tblspc at the copies of the tablespaces. Then remove tablespace_map")
        }
    }

    /// Throws if Postgres is running in the copy, or if starting Postgres there would write into the files of
    /// another data directory.
    func checkApart() throws {
        let servers = try Self.servers()
        if let own = servers.first(where: { Files.isSame($0.directory, directory) }) {
            throw refusal("Postgres is running in this directory (process \(own.pid)): stop it first")
        }
        let own = try subpaths() + ["global/pg_control"]
        let others = Set(servers.map(\.directory) + namedOrigins()).filter { !Files.isSame($0, directory) }
        for other in others.sorted() {
            if let shared = own.first(where: { Files.isSame(copy.data($0), "\(other)/\($0)") }) {
                throw refusal(
                    "\(shared) points to files that the data directory \(other) also uses. First "
                        + "copy those files to a new location. Then point \(copy.data(shared)) at that "
                        + "location")
            }
        }
        // An error in reading another server's tablespaces is deferred, because it matters only if the copy's
        // WAL creates a tablespace.
        let used = Result { try others.flatMap(Tablespace.linked).map(\.path) }
        if case .success([]) = used { return }
        for path in try tablespacesInWAL() where try used.get().contains(where: { Files.isSame($0, path) }) {
            throw refusal(
                "recovery of the copy would replay a CREATE TABLESPACE in \(path), but another data "
                    + "directory on this machine uses that path. Adopt the copy on another machine. Or take "
                    + "a new copy after the original server's next checkpoint, so that recovery starts "
                    + "after that statement")
        }
    }

    private func refusal(_ text: String) -> PostgresError { .refused(doing, text) }

    /// Returns the subdirectories of the data directory that may be symbolic links, as relative paths.
    private func subpaths() throws -> [String] {
        try PostgresFiles.directories
            + ["base", "pg_tblspc"].flatMap { parent in
                try PostgresFiles.names(in: copy.data(parent), as: parent).map { "\(parent)/\($0)" }
            }
    }

    /// Returns the PID and data directory of each Postgres process on this machine that the current user is
    /// allowed to inspect.
    private static func servers() throws(SystemError) -> [(pid: Int32, directory: String)] {
        try Files.list("/proc").compactMap { name in
            guard let pid = Int32(name), ProcessTable.entry(pid)?.command == "postgres" else { return nil }
            return Files.target(of: "/proc/\(pid)/cwd").map { (pid, $0) }
        }
    }

    /// Returns the paths that files in the copy record as their original data directory. These paths are
    /// checked too, because the original server may still exist on this machine although it is stopped.
    private func namedOrigins() -> [String] {
        func text(_ name: String) -> String { (try? Files.readText(copy.data(name))) ?? "" }
        let places = [
            text("postmaster.opts").firstMatch(of: #/"-D" "([^"]+)"/#)?.1,
            PostmasterFile(in: directory)?.dataDirectory?[...],
            text("pg_wal/matriarch.owner").split(separator: "\n").first,
        ]
        return places.compactMap { $0.map(String.init) }
    }

    /// Returns the paths in the CREATE TABLESPACE records that recovery of the copy would replay. Replaying
    /// such a record points the tablespace's link back at the original server's path, even if the operator
    /// has changed the link.
    private func tablespacesInWAL() throws -> [String] {
        let control = try ControlData.read(copy, directory: directory)
        guard control.state != .shutDown else { return [] }
        let redo = control.redo
        let (wal, size) = (WALDirectory(directory), control.segmentBytes)
        let segments = try Files.list(wal.path).sorted().compactMap { name in
            WALNames.segment(name, segmentBytes: size).map { (name: name, place: $0) }
        }.filter { $0.place.number >= redo.bytes / size }
        return try Dictionary(grouping: segments, by: \.place.timeline).values.flatMap { files in
            let start = max(redo, LSN(files[0].place.number * size))
            let range = [files[0].name, files[files.count - 1].name]
            var output = ""
            try copy.dumpWAL(["-p", wal.path, "-r", "Tablespace", "-s", "\(start)"] + range) {
                output += $0 + "\n"
            }
            return output.matches(of: #/desc: CREATE \d+ "(.*)"/#).map { String($0.1) }
        }
    }
}
