internal import Consensus
package import Platform
internal import Supervision
internal import Synchronization

/// Inspects and validates the data directory through the file system. These functions work whether or not
/// Postgres is running.
package enum DataDirectory {
    /// Whether the data directory is missing or empty. A `lost+found` entry is ignored.
    package static func isAbsent(_ instance: PostgresInstance) -> Bool {
        guard let names = try? Files.list(instance.dataDirectory) else {
            return Files.isMissing(instance.dataDirectory)
        }
        return names.allSatisfy { $0 == "lost+found" }
    }

    /// Checks that a clone could replace the data directory. A new data directory is built next to the old
    /// one and then renamed over it, which is impossible if the data directory is a mount point.
    ///
    /// - Throws: An error that describes the problem, with the remedy as its message.
    static func checkReplaceable(_ instance: PostgresInstance) throws(PostgresError) {
        let directory = instance.dataDirectory
        guard Files.isMountPoint(directory) else { return }
        throw PostgresError.refused(
            "data_directory = '\(directory)' is a mount point, so a clone could not replace the directory",
            "use a subdirectory of the mount point. First stop matriarchd. Then move any existing "
                + "data into the subdirectory, and set data_directory to it")
    }

    /// Returns the Postgres major version of the data directory, from its PG_VERSION file.
    package static func version(_ instance: PostgresInstance) throws(SystemError) -> String {
        try Files.readText(instance.data("PG_VERSION"), limit: 64).filter { !$0.isWhitespace }
    }

    /// Checks that the data directory belongs to the current system user, is a Postgres data directory, and
    /// has the same major version as the binaries.
    ///
    /// - Throws: An error that tells the operator why Postgres cannot run on the data directory.
    package static func checkKind(_ instance: PostgresInstance) throws {
        let directory = instance.dataDirectory
        let owner = try Files.owner(of: directory).uid
        guard owner == CurrentUser.uid else {
            throw PostgresError.refused(
                directory,
                "the data directory belongs to \(CurrentUser.name(of: owner)), but Postgres would run as "
                    + "\(CurrentUser.name). If data_directory is right and "
                    + "no other server uses it, run: chown "
                    + "-R \(CurrentUser.name) \(directory.shellQuoted)"
            )
        }
        guard try Files.isPresent(instance.data("PG_VERSION")) else {
            throw PostgresError.refused(
                directory,
                "the directory is not empty, but is not a Postgres data directory: PG_VERSION is missing")
        }
        let version = try version(instance)
        let binaries = try binaryVersion(instance)
        // The versions may differ while `tornMarker` exists, because an upgrade or a clone changes both the
        // data and the binaries during that time.
        guard try version == binaries || Files.isPresent(instance.tornMarker) else {
            let bin = instance.binDirectory
            throw PostgresError.refused(
                directory,
                "the data directory was created by Postgres \(version), but \(bin) has Postgres "
                    + "\(binaries). Set postgres_bin_directory to the programs of version \(version). To "
                    + "change the version, use `matriarch upgrade`"
            )
        }
    }

    /// Runs `checkKind`, and also checks that the control file exists. A missing control file is damage that
    /// a new clone would repair.
    package static func check(_ instance: PostgresInstance) throws {
        try checkKind(instance)
        guard try Files.isPresent(instance.data("global/pg_control")) || Files.isPresent(instance.tornMarker)
        else {
            throw PostgresError.refused(
                instance.dataDirectory, "the control file global/pg_control is missing")
        }
    }

    /// Runs `check`, and also throws if Postgres must not be started on the data directory, because a rewind
    /// was interrupted or pg_upgrade has begun to modify it. The check does not rely on the agent's state
    /// file.
    package static func checkForStart(_ instance: PostgresInstance) throws {
        try check(instance)
        if try Files.isPresent(instance.tornMarker) {
            throw PostgresError.refused(
                instance.dataDirectory,
                "this directory is unusable, because a rewind was interrupted. The member must be "
                    + "cloned again")
        }
        if try UpgradeFiles(instance: instance).record()?.stage.step.barsOldData == true {
            throw PostgresError.refused(
                instance.dataDirectory,
                "Postgres must not be started in this directory, because pg_upgrade has begun to "
                    + "work on it")
        }
    }

    private static let lastBinary = Mutex<(stamp: Files.FileVersionStamp, version: String)?>(nil)

    /// Returns the major version of the `postgres` binary, for example "15" if `postgres --version` prints
    /// "postgres (PostgreSQL) 15.18 (Debian 15.18-0+deb12u1)".
    ///
    /// The result is cached until the binary's file changes, because every stop and start of Postgres needs
    /// the version while clients are waiting.
    package static func binaryVersion(_ instance: PostgresInstance) throws -> String {
        let stamp = Files.stamp(instance.program("postgres"))
        if let last = lastBinary.withLock({ $0 }), last.stamp == stamp { return last.version }
        let text = try instance.run("postgres", ["--version"], timeout: .seconds(10))
        guard let match = text.firstMatch(of: #/\(PostgreSQL\) (\d+)/#) else {
            throw PostgresError.refused("postgres --version", "unexpected output '\(text)'")
        }
        lastBinary.withLock { $0 = stamp.map { ($0, String(match.1)) } }
        return String(match.1)
    }

    static func bootstrapMarker(_ instance: PostgresInstance) -> Term? {
        guard let text = try? Files.readText(instance.bootstrapMarker, limit: 64) else { return nil }
        return Term(text.filter { !$0.isWhitespace })
    }

    /// Removes the old data directory that a clone has replaced, once the clone is known to be valid and
    /// undamaged.
    static func releasePrevious(_ instance: PostgresInstance) {
        let previous = PreviousDataDirectory(instance: instance)
        do {
            guard try previous.exists, !previous.isKept, !DamageRecord.of(instance).isCloneUnchecked else {
                return
            }
            try previous.remove(version: binaryVersion(instance))
            Log.notice("the old data directory was removed, because the new clone is valid")
        } catch {
            Log.warning("the old data directory can't be removed", [("error", "\(error)")])
        }
    }
}
