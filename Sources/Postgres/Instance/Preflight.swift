internal import Glibc
public import Platform

/// The checks of the user, the binaries and the directories that must pass before the agent starts.
extension PostgresInstance {
    /// Checks that Postgres can run on this machine, before the agent changes anything.
    ///
    /// - Returns: The major version of the Postgres binaries.
    /// - Throws: A failure whose message describes the problem and its remedy.
    @discardableResult
    public func preflight() throws(Failure) -> Int {
        guard CurrentUser.uid != 0 else {
            throw Failure(
                "Postgres refuses to run as root: start matriarchd as the user that owns "
                    + "\(dataDirectory), such as postgres")
        }
        try checkPrograms()
        let major = try checkVersion()
        do {
            try checkDataDirectoryPath()
            // Damaged data must not prevent the agent from starting. The agent still votes in elections, and
            // `matriarch reinit` needs a running agent.
            try DataDirectory.isAbsent(self) ? checkParent() : DataDirectory.checkKind(self)
            try checkWALDirectory()
            return major
        } catch {
            throw Failure("\(error)")
        }
    }

    /// Returns the major version of the Postgres binaries, and throws if that version is not supported.
    @discardableResult
    public func checkVersion() throws(Failure) -> Int {
        let major = Int(try requiring { try DataDirectory.binaryVersion(self) }) ?? 0
        let supported = PostgresVersion.supported
        let isNewer = major > supported.upperBound
        if supported.contains(major) || isNewer && allowsNewerVersion { return major }
        throw Failure(
            "\(binDirectory) has Postgres \(major): only versions \(supported.lowerBound) to "
                + "\(supported.upperBound) can be used"
                + (isNewer ? ". To try this version anyway, set allow_newer_postgres = on" : ""))
    }

    /// Throws if the installed Postgres minor release has a known bug in synchronous replication. In those
    /// releases, a commit just after startup does not wait for standbys if the checkpointer has not begun its
    /// work yet.
    ///
    /// - Throws: A failure whose message names the first release with the fix.
    public func checkWaitingCommits() throws(Failure) {
        let text = try requiring { try run("postgres", ["--version"], timeout: .seconds(10)) }
        if let refusal = Self.refusal(toRelease: text) { throw refusal }
    }

    /// Returns a failure if the given Postgres release can acknowledge commits without waiting for
    /// synchronous standbys, and nil otherwise.
    ///
    /// - Parameter text: The output of `postgres --version`.
    package static func refusal(toRelease text: String) -> Failure? {
        guard let match = text.firstMatch(of: #/\(PostgreSQL\) (\d+)\.(\d+)/#),
            let major = Int(match.1), let minor = Int(match.2),
            let least = PostgresVersion(major: major).firstMinorThatWaits, minor < least
        else { return nil }
        return Failure(
            "synchronous_mode is not safe with PostgreSQL \(major).\(minor). During startup, that "
                + "version can acknowledge writes that no standby has received. This is fixed in "
                + "\(major).\(least)"
        )
    }

    /// Checks that the required Postgres binaries exist. This check does not have to run as Postgres's system
    /// user.
    public func checkPrograms() throws(Failure) {
        for name in ["postgres", "initdb", "pg_basebackup", "pg_controldata"]
        where !Files.exists(program(name)) {
            throw Failure(
                "\(program(name)) is missing: install PostgreSQL's server, or set "
                    + "postgres_bin_directory to where its programs are")
        }
    }

    /// Throws if a clone could not be renamed to the data directory's path, because the path is a mount
    /// point. A directory that already has data is accepted, because it works until the member has to be
    /// cloned again.
    public func checkDataDirectoryPath() throws(Failure) {
        guard DataDirectory.isAbsent(self) else { return }
        try requiring { try DataDirectory.checkReplaceable(self) }
    }

    /// Throws if the configured `wal_directory` is unusable, as far as the current system user can determine.
    public func checkWALDirectory() throws(Failure) {
        try requiring { try WALStorage(instance: self).check() }
    }

    /// Restores pg_wal if it is missing because a crash interrupted its move to `wal_directory`.
    public func finishMovingWAL() throws(Failure) {
        try requiring {
            do { try WALStorage(instance: self).finishSwitch() } catch {
                // The directory may belong to another user, which is the more useful thing to say.
                try DataDirectory.checkKind(self)
                throw error
            }
        }
    }

    /// Runs `step`, and converts any error into a `Failure`, which prevents the agent from starting.
    private func requiring<Value>(_ step: () throws -> Value) throws(Failure) -> Value {
        do { return try step() } catch { throw Failure("\(error)") }
    }

    /// Checks that the agent can create directories in the parent of the data directory. This is needed
    /// because a clone is built next to the data directory and then renamed.
    private func checkParent() throws(Failure) {
        var parent = Files.directory(of: dataDirectory)
        while access(parent, W_OK | X_OK) != 0 {
            let error = SystemError(call: "access", code: errno)
            if error.code == ENOENT, parent != "/" {
                parent = Files.directory(of: parent)
                continue
            }
            throw Failure(
                "data_directory = '\(dataDirectory)': \(CurrentUser.name) must be able to create "
                    + "directories in \(parent): \(error.reason)")
        }
    }
}
