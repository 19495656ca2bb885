internal import Consensus
package import Platform
internal import Supervision
internal import Synchronization

/// Questions to the data directory itself, whether Postgres runs or not.
package enum DataDirectory {
    /// Whether the directory is missing or empty.
    package static func isAbsent(_ instance: PostgresInstance) -> Bool {
        guard let names = try? Files.list(instance.dataDirectory) else {
            return Files.isMissing(instance.dataDirectory)
        }
        return names.allSatisfy { $0 == "lost+found" }
    }

    /// A new data directory is built beside the old one and renamed over it, which a mount point does not
    /// allow.
    ///
    /// - Throws: what is wrong, with the remedy as its message.
    static func checkReplaceable(_ instance: PostgresInstance) throws(PostgresError) {
        let directory = instance.dataDirectory
        guard Files.isMountPoint(directory) else { return }
        throw PostgresError.refused(
            "data_directory = '\(directory)' is a mount point, so a clone could not replace the directory",
            "use a subdirectory of the mount point. First stop matriarchd. Then move any existing "
                + "data into the subdirectory, and set data_directory to it")
    }

    /// The major version that created the data directory.
    package static func version(_ instance: PostgresInstance) throws(SystemError) -> String {
        try Files.readText(instance.data("PG_VERSION"), limit: 64).filter { !$0.isWhitespace }
    }

    /// - Throws: why this Postgres cannot run on the data directory, as a message for the operator.
    package static func checkKind(_ instance: PostgresInstance) throws {
        let directory = instance.dataDirectory
        let owner = try Files.owner(of: directory).uid
        guard owner == OwnUser.uid else {
            throw PostgresError.refused(
                directory,
                "the data directory belongs to \(OwnUser.name(of: owner)), but Postgres would run as "
                    + "\(OwnUser.name). If data_directory is right and no other server uses it, run: chown "
                    + "-R \(OwnUser.name) \(directory.shellQuoted)"
            )
        }
        guard Files.exists(instance.data("PG_VERSION")) else {
            throw PostgresError.refused(
                directory,
                "the directory is not empty, but is not a Postgres data directory: PG_VERSION is missing")
        }
        let version = try version(instance)
        let binaries = try binaryVersion(instance)
        // An upgrade or a clone changes both under the marker.
        guard version == binaries || Files.exists(instance.tornMarker) else {
            let bin = instance.binDirectory
            throw PostgresError.refused(
                directory,
                "the data directory was created by Postgres \(version), but \(bin) has Postgres "
                    + "\(binaries). Set postgres_bin_directory to the programs of version \(version). To "
                    + "change the version, use `matriarch upgrade`"
            )
        }
    }

    /// - Throws: also for damage, which a clone repairs.
    package static func check(_ instance: PostgresInstance) throws {
        try checkKind(instance)
        guard Files.exists(instance.data("global/pg_control")) || Files.exists(instance.tornMarker) else {
            throw PostgresError.refused(
                instance.dataDirectory, "the control file global/pg_control is missing")
        }
    }

    /// Also refuses a data directory that must never be started, whatever the state file says.
    package static func checkForStart(_ instance: PostgresInstance) throws {
        try check(instance)
        if Files.exists(instance.tornMarker) {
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

    private static let lastBinary = Mutex<(stamp: Files.Stamp, version: String)?>(nil)

    /// "15", from "postgres (PostgreSQL) 15.18 (Debian 15.18-0+deb12u1)".
    ///
    /// Runs the program only when its file has changed, since every stop and start asks while clients wait.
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

    /// Removes the directory that a clone has replaced, once the clone is known to be valid and undamaged.
    static func releasePrevious(_ instance: PostgresInstance) {
        let previous = PreviousData(instance: instance)
        guard previous.exists, !previous.isKept, !DamageRecord.of(instance).isCloneUnchecked else { return }
        do {
            try previous.remove(version: binaryVersion(instance))
            Log.notice("the old data directory was removed, because the new clone is valid")
        } catch {
            Log.warning("the old data directory can't be removed", [("error", "\(error)")])
        }
    }
}
