internal import Platform
internal import Supervision

/// Runs pg_basebackup for a clone.
struct BaseBackup {
    /// The source has found pages of its own that fail their checksum.
    struct Damage: Error, CustomStringConvertible {
        /// See `RelationFile.key`.
        let files: [String]
        let description: String
    }

    let plan: ClonePlan
    let context: OperationContext
    let doing: String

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

    /// For a clone that must remove the old data first: has the source read all its pages, and send none.
    func requireSoundSource() throws {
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
        // Without WAL the source would wait for its archive, which may be what has filled the disks.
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
            _ = try TransferProgram(context: context).run(
                "pg_basebackup", own + arguments, from: source, doing
            ) { piece in
                for key in splitter.lines(after: piece).compactMap(RelationFile.key(namedIn:))
                where files.count < DamageSearch.mostShown && !files.contains(key) { files.append(key) }
            }
        } catch let error as PostgresError {
            // The source finds that it has removed a segment only after it has read all pages.
            let lacksOnlyWAL = !needsWAL && error.message.contains(#/[0-9A-F]{24}/#)
            if lacksOnlyWAL, files.isEmpty { return }
            guard lacksOnlyWAL || error.message.contains("checksum error occurred") else { throw error }
            let names = files.joined(separator: ", ")
            throw Damage(
                files: files,
                description: "\(doing): \(plan.source.member) has damaged pages that fail their checksum "
                    + "(\(names))")
        }
    }
}
