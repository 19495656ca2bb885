internal import Platform
internal import Supervision

/// Runs pg_basebackup to clone this member's data directory from another member, which is called the source.
struct BaseBackup {
    /// The error that is thrown when the source reports that some of its own data pages fail their checksum.
    struct DamagedSourceError: Error, CustomStringConvertible {
        /// Some of the relation files that have damaged pages, each as a `RelationFile.key` such as
        /// `5/16384.1`.
        let files: [String]
        let description: String
    }

    let plan: ClonePlan
    let context: OperationContext
    /// The description of the clone operation in error messages, such as "copying pg1".
    let doing: String

    /// Takes the base backup into the staging directory `unfinishedDirectory`. If the disk becomes full, the
    /// amount of WAL received is recorded, so that the next attempt can require room for that WAL.
    ///
    /// - Parameter walStaging: the directory for the backup's WAL, or nil to keep the WAL inside the backup.
    func take(_ spaces: [Tablespace], walStaging: String?) throws {
        var arguments = ["-D", context.instance.unfinishedDirectory, "-X", "stream", "--no-clean"]
        arguments += spaces.flatMap { ["-T", $0.mapping] } + (walStaging.map { ["--waldir", $0] } ?? [])
        if plan.isSourceDamaged {
            context.note(
                "\(plan.source.member) has damaged pages, but no better source is available. "
                    + "The clone will contain the damaged pages; this member's old data, if any, is "
                    + "kept"
            )
            arguments.append("--no-verify-checksums")
        }
        do { try run(arguments) } catch {
            guard "\(error)".contains("No space left") else { throw error }
            let wal = walStaging ?? context.instance.unfinishedDirectory + "/pg_wal"
            let bytes = try Files.listIfPresent(wal).reduce(0) { $0 + (Files.size(of: "\(wal)/\($1)") ?? 0) }
            context.verified.note(cloneWAL: bytes)
            context.note(
                "the clone failed because the disk became full. It had received \(bytes.byteSize) of "
                    + "WAL, so the next attempt will require that much extra free space"
            )
            throw error
        }
    }

    /// Throws if the source has damaged pages. A clone that must remove the old data first calls this method,
    /// so that the old data is not lost for a backup that then fails.
    ///
    /// The source verifies its checksums in a backup to the `blackhole` target, which reads all pages and
    /// sends none. That test is skipped on Postgres versions without backup targets.
    func requireUndamagedSource() throws {
        if plan.isSourceDamaged {
            throw PostgresError.refused(
                doing,
                "there is no room for both the clone and this member's old data. The old data is kept, "
                    + "because \(plan.source.member) has damaged pages. Repair \(plan.source.member), or "
                    + "enlarge this member's disk")
        }
        guard context.instance.version.has(.backupTargets) else { return }
        context.note(
            "this member's old data must be removed to make room for the clone. It is removed only "
                + "if the data on \(plan.source.member) passes a checksum test, which is running now"
        )
        // With `-X none` the source would wait until its WAL is archived, and a failing archive may be what
        // has filled the disks. So the test uses `-X fetch`, although it needs no WAL.
        try run(["--target=blackhole", "-X", "fetch", "--no-manifest"], needsWAL: false)
    }

    private func run(_ own: [String], needsWAL: Bool = true) throws {
        let source = context.renewal.current(plan.source, from: context.instance)
        let arguments = [
            "-d", source.connection(from: context.instance), "--no-password", "-c", "fast", "-P", "-l",
            source.applicationName,
        ]
        var (splitter, files) = (LineSplitter(), [String]())
        do {
            _ = try TransferProgramRunner(context: context).run(
                "pg_basebackup", own + arguments, from: source, doing
            ) { piece in
                for key in splitter.lines(after: piece).compactMap(RelationFile.key(namedIn:))
                where files.count < DamageSearch.mostShown && !files.contains(key) { files.append(key) }
            }
        } catch let error as PostgresError {
            // The source notices that a WAL segment of the backup was removed only after it has read all
            // pages. So a checksum test that fails only for a missing segment has still verified every page.
            let lacksOnlyWAL = !needsWAL && error.message.contains(#/[0-9A-F]{24}/#)
            if lacksOnlyWAL, files.isEmpty { return }
            guard lacksOnlyWAL || error.message.contains("checksum error occurred") else { throw error }
            let names = files.joined(separator: ", ")
            throw DamagedSourceError(
                files: files,
                description: "\(doing): \(plan.source.member) has damaged pages that fail their checksum "
                    + "(\(names))")
        }
    }
}
