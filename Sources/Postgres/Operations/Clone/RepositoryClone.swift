internal import Consensus
internal import Glibc
internal import Platform
internal import Supervision

/// Restores a pgBackRest backup from the backup repository for a clone. The result is equivalent to the
/// directory that pg_basebackup would have written (docs/internals/rejoin.md: Clones from the repository).
struct RepositoryClone {
    let backup: CloneBackup
    let source: Upstream
    let context: OperationContext
    private var instance: PostgresInstance { context.instance }
    private var directory: String { instance.unfinishedDirectory }

    /// Whether an interrupted restore has left files that a delta restore can complete.
    static func canResume(_ instance: PostgresInstance) -> Bool {
        ["backup.manifest", restoredMark].contains { Files.exists("\(instance.unfinishedDirectory)/\($0)") }
    }

    static func forbidResuming(_ instance: PostgresInstance) throws {
        try Files.removeDurably("\(instance.unfinishedDirectory)/\(restoredMark)")
    }

    /// The name of a marker file that shows that the restored files can be reused. pgBackRest's
    /// `backup.manifest` shows the same, but exists only while the restore is unfinished.
    private static let restoredMark = "matriarch.restored"

    /// Copies or moves the old data's `base` directory into the new directory, so that a delta restore
    /// fetches only the files that differ.
    ///
    /// - Parameter moving: whether to move the files. That is allowed only if the old data is about to be
    ///   removed.
    func reuseTables(moving: Bool) throws {
        do {
            // On a full disk, even creating this directory can fail, so the call is inside the `do` block.
            try Files.makeDirectories(directory + "/base", mode: 0o700)
            try moving
                ? PostgresFiles.move("base", from: instance.data("base"), to: directory + "/base")
                : copyTables()
            // pgBackRest makes a delta restore only into a directory that has a `PG_VERSION` file.
            try Files.copyDurably(instance.data("PG_VERSION"), to: directory + "/PG_VERSION")
        } catch {
            try Files.removeTree(directory)
            try context.cancellation.check(Self.reusing)
            context.note("the old data can't be reused, so all files are restored from the backup: \(error)")
        }
    }

    private static let reusing = "copying the old tables"

    /// Copies the old `base` directory with `cp --reflink=auto`. On XFS and Btrfs the copies share their
    /// blocks with the old files, so copying is almost instant.
    private func copyTables() throws {
        let databases = try PostgresFiles.names(in: instance.data("base"), as: "base").map {
            instance.data("base/\($0)")
        }
        let copy = try ChildProcess.spawn(
            executable: "/bin/cp",
            arguments: ["-RLpv", "--reflink=auto", "-t", directory + "/base"] + databases,
            environment: PostgresInstance.plainEnvironment, standardOutput: .capture(limit: 1 << 12),
            standardError: .capture(limit: 1 << 12), deathSignal: SIGKILL)
        var files = 0
        let exit = try copy.finish {
            !context.cancellation.isCancelled
        } onOutput: { _, lines in
            files += lines.count { $0 == UInt8(ascii: "\n") }
            context.tell(
                .progress("\(files) files of the old data directory have been copied for reuse in the clone"))
        }
        guard exit?.isSuccess == true else {
            throw PostgresError.refused(Self.reusing, copy.captured(.error))
        }
    }

    /// Restores the backup into the staging directory. It then adds the WAL that makes the backup consistent,
    /// and the source's current configuration files.
    ///
    /// - Parameter walStaging: the directory for the WAL, or nil to keep the WAL inside the restored
    ///   directory.
    func restore(_ spaces: [Tablespace], walStaging: String?) throws {
        let isDelta = Files.exists(directory + "/PG_VERSION") || Self.canResume(instance)
        for path in [directory + "/pg_wal", walStaging].compactMap({ $0 }) { try Files.removeTree(path) }
        try ArchiveReader.with(backup.policy, at: instance, context.cancellation) { reader in
            let known = try info(reader.tool)
            guard Set((known.tablespace ?? []).map { String($0.oid) }) == Set(spaces.map(\.oid)) else {
                throw BackupError("tablespaces were created or dropped since backup \(backup.label)")
            }
            let how = isDelta ? ": only the files that differ from the local data are restored" : ""
            context.note(
                "backup \(backup.label) is being restored from \(backup.policy.repository.location)\(how)")
            try copyFiles(reader.tool, spaces, isDelta: isDelta)
            try checkProperties()
            // pgBackRest flushes only the files that it writes, so the reused files must be flushed here.
            if isDelta {
                try UpgradeFiles.run("/bin/sync", ["--file-system", directory] + spaces.map(\.staging))
            }
            try Files.replace("\(directory)/\(Self.restoredMark)", "")
            if let walStaging {
                try Files.removeTree(directory + "/pg_wal")
                try Files.makeDirectory(walStaging)
                try Files.replaceLink(directory + "/pg_wal", to: walStaging)
            }
            try Files.makeDirectory(directory + "/pg_wal/archive_status")
            let failure = try reader.fetch(try segments(known.archive), into: directory).failure
            if let failure { throw BackupError(failure) }
        }
        try renewSettings(in: "", try context.openSession(at: source))
    }

    /// Throws if the restored data differs from the source in a property such as data checksums. For example,
    /// a backup from before checksums were switched on or off would produce a member that differs from the
    /// others.
    private func checkProperties() throws {
        guard !source.usesSourceRole else { return }
        let wanted = try DataProperties(askedOf: try context.openSession(at: source))
        let restored = try ControlData.read(instance, directory: directory).properties
        guard let difference = restored.differences(from: wanted).first else { return }
        throw BackupError(difference.text(on: "backup \(backup.label)", and: source.member.name))
    }

    private func info(_ tool: PgBackRest) throws -> StanzaInfo.Backup {
        let words = [PgBackRest.shortTimeoutOption, "--output=json", "--set=\(backup.label)", "info"]
        let json = try tool.run(words, within: .seconds(120), isWanted: { !context.cancellation.isCancelled })
        guard let known = try StanzaInfo.all(parsing: json).first?.backup.first else {
            throw BackupError("backup \(backup.label) can't be found in the backup repository")
        }
        return known
    }

    private func copyFiles(_ tool: PgBackRest, _ spaces: [Tablespace], isDelta: Bool) throws {
        for space in spaces { try Files.makeDirectories(space.staging, mode: 0o700) }
        let words =
            [
                "restore", "--set=\(backup.label)", "--pg1-path=\(directory)", "--type=none",
                "--log-level-console=detail",
            ]
            + spaces.map { "--tablespace-map=\($0.oid)=\($0.staging)" } + (isDelta ? ["--delta"] : [])
        var (told, pace) = (0, TransferTimeEstimator())
        try tool.run(words, within: nil, isWanted: { !context.cancellation.isCancelled }) { line in
            guard let percent = PgBackRest.restoreProgressFraction(in: line).map({ Int($0 * 100) }),
                percent > told
            else { return }
            told = percent
            let left = pace.timing(TransferProgress(bytes: UInt64(percent), total: 100)).timeLeftText
            context.tell(.progress("\(percent)% of backup \(backup.label)\(left)"))
        }
    }

    /// Returns the names of the WAL segments that must be replayed to make the backup consistent.
    private func segments(_ archive: StanzaInfo.StartAndStop<String?>?) throws -> [String] {
        let size = try ControlData.read(instance, directory: directory).segmentBytes
        guard let first = WALNames.segment(archive?.start ?? "", segmentBytes: size),
            let last = WALNames.segment(archive?.stop ?? "", segmentBytes: size), first.number <= last.number
        else { throw BackupError("backup \(backup.label) does not list the WAL segments that it needs") }
        return (first.number...last.number).map {
            WALNames.segment(LSN($0 * size), timeline: first.timeline, segmentBytes: size)
        }
    }

    /// Replaces the backup's configuration files and certificates with the source's current versions, which a
    /// clone by pg_basebackup would have too. Files that the source no longer has are removed.
    private func renewSettings(in subpath: String, _ session: Connection) throws {
        for name in try Files.list("\(directory)/\(subpath)") {
            let (relative, path) = (subpath + name, "\(directory)/\(subpath)\(name)")
            if Files.kind(of: path) == S_IFDIR, !PostgresFiles.directories.contains(relative) {
                try renewSettings(in: relative + "/", session)
            } else if (CloneConfigFileMerger.certificates + [".conf"]).contains(where: name.hasSuffix) {
                try SymlinkedConfigFetcher.bytes(of: relative, at: session).map {
                    try Files.rewrite(path, $0)
                }
                    ?? Files.removeDurably(path)
            }
        }
    }
}
