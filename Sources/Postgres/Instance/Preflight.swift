internal import Glibc
public import Platform

extension PostgresInstance {
    /// Checks that Postgres can run here before anything is begun.
    ///
    /// - Returns: the major version of the programs.
    /// - Throws: with what is wrong and what would be right.
    @discardableResult
    public func preflight() throws(Failure) -> Int {
        guard OwnUser.uid != 0 else {
            throw Failure(
                "Postgres refuses to run as root: start matriarchd as the user that owns "
                    + "\(dataDirectory), such as postgres")
        }
        try checkPrograms()
        let major = try checkVersion()
        do {
            try checkDataDirectoryPath()
            // With damaged data the agent starts: it votes, and `matriarch reinit` needs it.
            try DataDirectory.isAbsent(self) ? checkParent() : DataDirectory.checkKind(self)
            try checkWALDirectory()
            return major
        } catch {
            throw Failure("\(error)")
        }
    }

    /// - Returns: the major version of the programs, if it can be used.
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

    /// Refuses releases in which a commit may not wait for standbys though the settings say so: a session
    /// that commits before the checkpointer has begun its work goes alone.
    ///
    /// - Throws: with the release that would do.
    public func checkWaitingCommits() throws(Failure) {
        let text = try requiring { try run("postgres", ["--version"], timeout: .seconds(10)) }
        if let refusal = Self.refusal(toRelease: text) { throw refusal }
    }

    /// - Parameter text: what `postgres --version` says.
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

    /// Makes the checks that do not need to run as Postgres's user.
    public func checkPrograms() throws(Failure) {
        for name in ["postgres", "initdb", "pg_basebackup", "pg_controldata"]
        where !Files.exists(program(name)) {
            throw Failure(
                "\(program(name)) is missing: install PostgreSQL's server, or set "
                    + "postgres_bin_directory to where its programs are")
        }
    }

    /// Refuses a data directory path that a clone could not be moved to. Existing data is accepted there,
    /// because it works until it has to be cloned anew.
    public func checkDataDirectoryPath() throws(Failure) {
        guard DataDirectory.isAbsent(self) else { return }
        try requiring { try DataDirectory.checkReplaceable(self) }
    }

    /// Refuses a `wal_directory` that can't be used, as far as this user can tell.
    public func checkWALDirectory() throws(Failure) {
        try requiring { try WALStorage(instance: self).check() }
    }

    /// Puts pg_wal back where a crash took it away in the middle of a move to `wal_directory`.
    public func finishMovingWAL() throws(Failure) {
        try requiring { try WALStorage(instance: self).finishSwitch() }
    }

    /// Runs a step whose error keeps the agent from starting.
    private func requiring<Value>(_ step: () throws -> Value) throws(Failure) -> Value {
        do { return try step() } catch { throw Failure("\(error)") }
    }

    /// A clone is built beside the data directory and then renamed to it.
    private func checkParent() throws(Failure) {
        var parent = Files.directory(of: dataDirectory)
        while access(parent, W_OK | X_OK) != 0 {
            let error = SystemError(call: "access", code: errno)
            if error.code == ENOENT, parent != "/" {
                parent = Files.directory(of: parent)
                continue
            }
            throw Failure(
                "data_directory = '\(dataDirectory)': \(OwnUser.name) must be able to create "
                    + "directories in \(parent): \(error.reason)")
        }
    }
}
