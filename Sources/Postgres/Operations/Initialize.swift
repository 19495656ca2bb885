internal import Consensus
internal import Platform
internal import Supervision

/// Makes the first data directory of a cluster, by initdb or from adopted data (protocol: Bootstrap).
struct Initialize {
    let attempt: Term
    let credentials: Credentials

    /// The server log and the agent's log often end up in one stream. `archive_mode` takes a restart, so it
    /// is on before there is anything to archive to.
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
            // This is adopted data and no leftover: an earlier attempt took it over and got no further.
            if Files.exists(instance.adoptedMarker) { return try markBootstrap(in: instance.dataDirectory) }
        }
        try DataDirectory.checkReplaceable(instance)
        if Files.isDirectory(instance.adoptedDirectory) {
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
