internal import Glibc
internal import Platform
public import Supervision

/// The checks of the data directory's files for `matriarch doctor`.
extension PostgresInstance {
    /// Finds the local files that would make a rewind or a clone fail, whether this node is the source or the
    /// target. This call blocks on disk I/O, so it must not run on the agent's control thread.
    public func fileFindings(within budget: Duration) -> [DiagnosticFinding] {
        guard Files.exists(data("global/pg_control")), !Files.exists(tornMarker) else { return [] }
        let inspection = FileInspection(instance: self, deadline: .after(budget))
        do {
            let found = inspection.paths + (try inspection.backupObstacles() + inspection.rewindObstacles())
            var seen: Set<DiagnosticFinding> = []
            return found.filter { seen.insert($0).inserted }
        } catch {
            let problem = "the files in \(dataDirectory) can't be checked: \(error)"
            return inspection.paths + [
                DiagnosticFinding(.warning, "files", problem, remedy: "ls -la \(dataDirectory)")
            ]
        }
    }
}

/// Searches a data directory for files and paths that `matriarch doctor` should warn about.
private struct FileInspection {
    let instance: PostgresInstance
    let deadline: Deadline

    /// The maximum length, in bytes, of a path or a symbolic link's target in the tar format of a base
    /// backup.
    private static let longestPath = 99
    /// The maximum number of files that are reported for each kind of problem.
    private static let mostFindings = 10
    /// The maximum number of entries that are checked in each of Postgres's directories. The number is
    /// limited because the names are passed to `find` as command-line arguments.
    private static let mostNames = 10_000

    var paths: [DiagnosticFinding] {
        var found: [DiagnosticFinding] = []
        func warn(_ problem: String, _ remedy: String) {
            found.append(DiagnosticFinding(.warning, "files", problem, remedy: remedy))
        }
        let (parent, storage) = (Files.directory(of: instance.dataDirectory), WALStorage(instance: instance))
        if access(parent, W_OK | X_OK) != 0 {
            warn(
                "a rewind or a clone of this node would fail: the agent can't write in \(parent)",
                "if other programs use that directory, move the data into a directory of its own; otherwise: "
                    + "chown \(CurrentUser.name) \(Self.quoted(parent))")
        }
        do {
            try storage.check()
            if try storage.isMoveDue {
                warn(
                    "the WAL has not been moved to the configured wal_directory: `matriarch events` shows "
                        + "the cause",
                    "fix the cause, then run: matriarch restart")
            }
        } catch {
            let refusal = error as? PostgresError
            warn(refusal?.doing ?? "\(error)", refusal?.message ?? "check wal_directory")
        }
        let base = instance.data("base")
        if !Tablespace(oid: "", path: base).sharesDisk(with: instance.dataDirectory)
            || Files.isMountPoint(base)
        {
            warn(
                "\(base) is on a separate disk, but a rewind or a clone would copy its contents to the "
                    + "disk of \(parent), which may then fill up",
                "put the whole data directory on the disk of \(base), or use a tablespace")
        }
        // An error is ignored here, because the search for unreadable files reports the same problem.
        for space in (try? Tablespace.linked(from: instance.dataDirectory)) ?? []
        where space.path.utf8.count > Self.longestPath {
            warn(
                "a clone from this node would fail: the path of tablespace \(space.path) is too long",
                "use a path of at most \(Self.longestPath) bytes")
        }
        return found
    }

    /// Finds the files that would make `pg_basebackup` fail or copy too much. That program reads every file
    /// of its source, except for symbolic links, sockets, FIFOs and the directories that it excludes. The
    /// directories of the databases are skipped here, because `rewindObstacles` checks them.
    func backupObstacles() throws -> [DiagnosticFinding] {
        let skipped = "[.]/(pg_(wal|dynshmem|notify|replslot|serial|snapshots|stat_tmp|subtrans)|base/[0-9]+)"
        let start =
            [".", "-regextype", "posix-extended", "(", "-regex", skipped, "-o", "-name", "pgsql_tmp*"]
            + [")", "-prune", "-o", "(", "-type", "f", "-o", "-type", "d", ")"]
        let unreadable = ["(", "!", "-readable", "-o", "-type", "d", "!", "-executable", ")"]
        let long = ["-regex", "[.]/.{\(Self.longestPath + 1),}"]
        let (user, away) = (CurrentUser.name, "move it out of the data directory")
        var found = try find(start + unreadable) { path in
            (
                "a clone from this node would fail: \(user) can't read \(path)",
                "if you are sure that PostgreSQL does not use it, \(away); otherwise: "
                    + "chown -R \(user) \(path); chmod -R u+rX \(path)"
            )
        }
        found += try find(start + long) { path in
            (
                "a clone from this node would fail: the name of \(path) is too long for a base backup",
                "\(away), or shorten its path within the data directory to at most \(Self.longestPath) bytes"
            )
        }
        // Postgres splits its relations into files of at most 1 GB, so a larger file does not belong to
        // Postgres.
        return try found
            + find(start + ["-size", "+1G"]) { path in
                (
                    "each clone from this node copies \(path), which is larger than 1 GB",
                    away
                )
            }
    }

    /// Finds the entries in Postgres's own directories that would make `pg_rewind` fail. That program reads
    /// these files on its source and writes them on its target, so each must be a readable and writable
    /// regular file or directory.
    func rewindObstacles() throws -> [DiagnosticFinding] {
        let version = try DataDirectory.version(instance)
        var starts: [String] = []
        for directory in PostgresFiles.directories where Files.isDirectory(instance.data(directory)) {
            let names = try PostgresFiles.names(in: instance.data(directory), as: directory)
            for path in names.prefix(Self.mostNames).map({ "./\(directory)/\($0)" }) {
                starts +=
                    directory != "pg_tblspc"
                    ? [path]
                    : (try? Tablespace.contents(instance.data(path), version: version))?.map {
                        "\(path)/\($0)"
                    } ?? [path]
            }
        }
        let odd = ["(", "!", "-readable", "-o", "!", "-writable", "-o", "!", "-type", "f,d", ")"]
        return try find(["-H"] + starts + ["-name", "pgsql_tmp*", "-prune", "-o"] + odd) { path in
            (
                "a rewind or a clone would fail: \(path) is in a directory of Postgres, but is not a "
                    + "regular file that \(CurrentUser.name) can read and write",
                "if it is a symbolic link, stop matriarchd and Postgres, then replace the link with "
                    + "its target file. Otherwise run: chown \(CurrentUser.name) "
                    + "\(path); chmod u+rw \(path). "
                    + "Move the file away only if you are sure that PostgreSQL does not need it"
            )
        }
    }

    /// Runs find(1) in the data directory, and returns a finding for each selected path, up to
    /// `mostFindings`. The external program is used because it copes with millions of files, and with names
    /// that contain arbitrary bytes.
    private func find(
        _ arguments: [String], _ describe: (String) -> (problem: String, remedy: String)
    ) throws -> [DiagnosticFinding] {
        let (exit, output, _) = try ChildProcess.run(
            "/usr/bin/find", arguments + ["-print0", "-prune"],
            environment: PostgresInstance.plainEnvironment,
            workingDirectory: instance.dataDirectory, until: deadline)
        // Files that Postgres has removed in the meantime are dropped. A name that is not valid UTF-8 is
        // always kept, because its decoded form can't be used to test whether the file exists.
        let paths = output.split(separator: "\0").filter { $0.hasPrefix("./") }
            .map { instance.data(String($0.dropFirst(2))) }.filter {
                Files.exists($0) || $0.contains("\u{FFFD}")
            }
        var findings = paths.sorted().prefix(Self.mostFindings).map { path in
            let (problem, remedy) = describe(Self.quoted(path))
            return DiagnosticFinding(.warning, "files", problem, remedy: remedy)
        }
        if paths.count > Self.mostFindings {
            let more = "more files than those listed have the same problem in \(instance.dataDirectory)"
            findings.append(
                DiagnosticFinding(
                    .warning, "files", more, remedy: "fix the listed files, then run matriarch doctor again"))
        }
        if case .signal = exit {
            let cut = "the check of the files in \(instance.dataDirectory) timed out: not all were checked"
            let remedy = "as \(CurrentUser.name): find \(Self.quoted(instance.dataDirectory))/ ! -readable"
            findings.append(DiagnosticFinding(.note, "files", cut, remedy: remedy))
        }
        return findings
    }

    /// Quotes a path for a shell if necessary, and replaces each control character with a question mark.
    private static func quoted(_ path: String) -> String {
        let shown = path.unicodeScalars.map { $0.properties.generalCategory == .control ? "?" : String($0) }
        return shown.joined().shellWord
    }
}
