internal import Consensus
internal import Platform
internal import Supervision

/// Creates the first data directory of a new cluster, either by running initdb or by adopting an existing
/// data directory (protocol: Bootstrap).
struct InitializeDataDirectory {
    /// The election term of this bootstrap attempt. It is written to a marker file in the new data directory.
    let attempt: Term
    let credentials: Credentials

    /// The lines that are appended to `postgresql.conf` after initdb.
    ///
    /// The log prefix begins with "postgres", because the server log and the agent's log often end up in one
    /// stream. `archive_mode` is on even before backups are configured, because changing it needs a restart.
    static let settings = """

        log_line_prefix = 'postgres %m [%p] %q%u@%d %r '
        archive_mode = on
        archive_command = '\(ArchiveSettings.idleCommand)'

        """

    func run(in context: OperationContext) throws {
        let instance = context.instance
        let doing = "running initdb in \(instance.dataDirectory)"
        if instance.awaitsBootstrap {
            try context.requireStopped(doing)
            return try markBootstrap(in: instance.dataDirectory)
        }
        if !DataDirectory.isAbsent(instance) {
            let marker = DataDirectory.bootstrapMarker(instance)
            if marker == attempt { return }
            guard marker != nil else {
                throw PostgresError.refused(
                    doing,
                    "the directory already holds data (not from an interrupted bootstrap). To use the data, "
                        + "run `matriarch adopt`. Otherwise, move the data away"
                )
            }
            try context.requireStopped(doing)
            // An earlier bootstrap attempt adopted this data and then stopped. The data is the operator's, so
            // it must be kept, unlike the leftover of an initdb.
            if try Files.isPresent(instance.adoptedMarker) {
                return try markBootstrap(in: instance.dataDirectory)
            }
        }
        try DataDirectory.checkReplaceable(instance)
        if try Files.leadsToDirectory(instance.adoptedDirectory) {
            try markBootstrap(in: instance.adoptedDirectory)
            try Files.removeTree(instance.dataDirectory)
            return try Files.renameDurably(instance.adoptedDirectory, to: instance.dataDirectory)
        }
        let unfinished = instance.unfinishedDirectory
        try Files.removeTree(unfinished)
        _ = try instance.run(
            "initdb",
            [
                "-D", unfinished, "-U", credentials.adminRole, "--data-checksums", "--encoding=UTF8",
                "--locale=C.UTF-8", "--auth-local=peer", "--auth-host=scram-sha-256",
            ], timeout: .seconds(300), keepsLog: true)
        _ = try Files.append(unfinished + "/postgresql.conf", Array(Self.settings.utf8), mode: 0o600)
        try markBootstrap(in: unfinished)
        try Files.removeTree(instance.dataDirectory)
        try Files.renameDurably(unfinished, to: instance.dataDirectory)
    }

    private func markBootstrap(in directory: String) throws(SystemError) {
        try Files.replaceDurably(directory + "/matriarch.founding", Array("\(attempt)\n".utf8))
    }
}
