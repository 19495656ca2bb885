public import Supervision

/// Lists the stanzas of a backup repository, and checks the installed pgBackRest's version and options.
extension PgBackRest {
    /// The pgBackRest option that makes a command give up on an unresponsive server after 15 seconds. It is
    /// used for commands that transfer little data.
    package static let shortTimeoutOption = "--io-timeout=15"
    package static let trialStanzaPrefix = "matriarch-trial-"
    package static let briefLimit = Duration.seconds(30)
    package static let adviceOnEmptiness =
        ". Possible cause: the repository is empty. If its disk is not mounted, mount it. Otherwise run "
        + "`matriarch backup configure` again with the same location to initialize the repository"

    /// Returns the names of the stanzas in the repository, one for each cluster, without the temporary
    /// stanzas of repository tests. The settings file must have been created with `write` first, but the
    /// property `stanza` may be empty.
    public func stanzas() throws(BackupError) -> [String] {
        try allStanzas().filter { !$0.hasPrefix(PgBackRest.trialStanzaPrefix) }
    }

    /// Returns the names of all stanzas in the repository, including the temporary stanzas that are created
    /// to test a repository.
    package func allStanzas() throws(BackupError) -> [String] {
        var names: Set<String> = []
        for part in ["archive", "backup"] {
            let listing = try run([Self.shortTimeoutOption, "repo-ls", part], within: Self.briefLimit)
            names.formUnion(listing.split(separator: "\n").map(String.init))
        }
        return names.sorted()
    }

    /// Extracts the progress of a restore, as a fraction from 0 to 1, from a pgBackRest log line such as
    /// `DETAIL: restore file base/5/2615 (8KB, 32.97%) checksum 0508…`. It returns nil for a line without a
    /// percentage.
    package static func restoreProgressFraction(in line: String) -> Double? {
        let bytes = line.utf8
        guard let end = bytes.lastIndex(of: UInt8(ascii: "%")),
            let start = bytes[..<end].lastIndex(of: UInt8(ascii: " ")),
            let percent = Double(String(decoding: bytes[start..<end].dropFirst(), as: UTF8.self)),
            (0...100).contains(percent)
        else { return nil }
        return percent / 100
    }

    /// Throws if the settings file contains an option that this version of pgBackRest does not accept.
    /// pgBackRest itself only prints a warning about such an option.
    package func checkOptions() throws(BackupError) {
        let said = try run(["start"], within: Self.briefLimit, withWarnings: true)
        guard let unknown = said.firstMatch(of: #/configuration file contains [^']*option '([^']*)'/#) else {
            return
        }
        throw BackupError(
            "this version of pgBackRest does not accept the option \(unknown.1) in a settings file")
    }

    /// The oldest usable pgBackRest release for each PostgreSQL major version, which is normally the first
    /// release that supports that version. The minimum is 2.39, which introduced file bundling. For
    /// PostgreSQL 19, the entry is the first release that was tested; 2.59 supports the betas of 19.
    private static let leastRelease = [
        14: [2, 39], 15: [2, 41], 16: [2, 46], 17: [2, 53, 1], 18: [2, 55], 19: [2, 60],
    ]

    /// Checks that pgBackRest is installed and supports the local Postgres version.
    ///
    /// - Throws: An error with installation advice if pgBackRest is missing or too old.
    public func checkVersion() throws(BackupError) {
        let major = instance.version.major
        let least = Self.leastRelease[min(major, PostgresVersion.supported.upperBound)] ?? [2, 39]
        let wanted = least.map(String.init).joined(separator: ".")
        let source = major > 15 ? "apt.postgresql.org" : "Debian or apt.postgresql.org"
        let advice = "install pgbackrest \(wanted) or later from \(source), or set pgbackrest_program"
        let found: (name: String, numbers: [Int])
        do { found = try release() } catch { throw BackupError("\(error): \(advice)") }
        guard found.numbers.lexicographicallyPrecedes(least) else { return }
        throw BackupError("\(found.name) (\(program)) is too old for PostgreSQL \(major): \(advice)")
    }

    /// Returns the options that let `restore` and `expire` work on a backup that has pages with checksum
    /// errors. From pgBackRest 2.60 on, these commands fail without the options. Older releases need none.
    package func optionsToAcceptDamage() throws(BackupError) -> [String] {
        try release().numbers.lexicographicallyPrecedes([2, 60]) ? [] : ["--no-checksum-page-error"]
    }

    private func release() throws(BackupError) -> (name: String, numbers: [Int]) {
        let said = try run(["version"], within: Self.briefLimit)
        guard let found = said.firstMatch(of: #/pgBackRest (\d+(?:\.\d+)+)\S*/#) else {
            throw BackupError("\(program) is not pgBackRest")
        }
        return (String(found.0), found.1.split(separator: ".").compactMap { Int($0) })
    }
}

extension BackupError {
    /// Returns this error with its likely cause in plain words, referring to the flags of the `matriarch`
    /// command where they help. An unrecognized error is returned unchanged.
    public func explained(for repository: BackupRepository) -> BackupError {
        // With a wrong passphrase, a repository's info file decrypts to garbage. pgBackRest may then report a
        // syntax error in that file instead of a decryption error.
        let isGarbled = repository.isEncrypted && description.contains("key/value found outside of section")
        if isGarbled || description.contains("was the repo encrypted?") || description.contains("Salted__") {
            let cause =
                !repository.isEncrypted
                ? "is encrypted: give its passphrase with --passphrase-file"
                : description.contains("cipher header invalid")
                    ? "is not encrypted, and only a new repository can be encrypted"
                    : "is encrypted with a different passphrase, and a repository's passphrase can't be "
                        + "changed"
            return BackupError("\(repository.location) \(cause)", status: status)
        }
        let unreachable =
            "\(repository[BackupRepository.OptionName.endpoint] ?? "the directory") can't be reached"
        let causes = [
            ("InvalidAccessKeyId", "the S3 server does not know the key id"),
            ("SignatureDoesNotMatch", "the S3 server rejects the secret key"),
            (
                "failed with 403",
                "the S3 keys are wrong, or lack permission to list, read, write and delete in the bucket"
            ),
            ("NoSuchBucket", "the bucket does not exist: create it first"),
            ("AuthorizationHeaderMalformed", "the bucket may be in another region: see --s3-region"),
            ("unable to verify certificate", "the S3 server's certificate is not trusted: see --s3-ca-file"),
            (
                "unable to find hostname",
                "the S3 server's certificate has no DNS name that matches --s3-endpoint"
            ),
            ("unable to connect to '", unreachable),
            ("timeout connecting to", unreachable),
            (
                "unable to get address",
                "the S3 server's host name can't be resolved: see --s3-endpoint, --s3-uri-style"
            ),
            ("did not end in time", unreachable),
            ("No space left on device", "the disk is full"),
            ("Read-only file system", "the file system is read-only"),
            (
                "Permission denied",
                "the agent's user must own the directory of the repository. That user's uid must be "
                    + "the same on all members"
            ),
        ]
        guard let cause = causes.first(where: { description.contains($0.0) }) else { return self }
        return BackupError("\(cause.1) (\(description))", status: status)
    }
}
