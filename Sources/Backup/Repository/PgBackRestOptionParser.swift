public import Postgres
public import Supervision

/// Parses and validates the pgBackRest options that an operator passes through with `--option` and
/// `--option-file`.
public enum PgBackRestOptionParser {
    private typealias Name = BackupRepository.OptionName

    /// The options that an operator may not set. Each entry lists prefixes of option names, in pgBackRest's
    /// current spelling, and the reason why these options are refused.
    private static let refusals: [([String], String)] = [
        (["repo1-path", "repo1-s3-bucket"], "the location is set by --repository"),
        (["repo1-cipher"], "encryption is set by --passphrase-file"),
        (["repo1-retention", "expire-", "oldest"], "retention is set by --keep"),
        (["repo1-s3-endpoint"], "the S3 endpoint is set by --s3-endpoint"),
        (
            ["repo1-host", "repo1-local", "tls-server", "backup-standby"],
            "each member must access the repository directly, without a repository host"
        ),
        (["archive-"], "the agents set all archive options themselves, to prevent gaps in the WAL archive"),
        (["exclude", "db-include", "db-exclude", "online", "dry-run"], "a backup must be complete"),
        (
            [
                "delta", "force", "link-", "tablespace-map", "recovery-option", "target", "type", "set",
                "repo1-target-time", "resume", "stop-auto",
            ], "the agents set this option for each backup and restore"
        ),
        (
            [
                "pg", "stanza", "config", "cmd", "lock-path", "spool-path", "log-",
                "output", "verbose",
            ],
            "the agents set this option themselves"
        ),
    ]

    /// Parses an option that is written as `KEY=VALUE`. An empty value means that the option is to be
    /// removed.
    ///
    /// - Throws: An error if the option is malformed or not allowed. The message leaves out the value, which
    ///   may be a secret.
    public static func read(_ text: String, isFromFile: Bool) throws(BackupError) -> BackupRepository.Option {
        guard let pair = text.wholeMatch(of: #/\s*(?:--)?([a-z][a-z0-9-]{0,63})\s*=\s*(.*?)\s*/#),
            !text.utf8.contains(where: { $0 < UInt8(ascii: " ") && $0 != UInt8(ascii: "\t") })
        else { throw BackupError("the option must be KEY=VALUE, such as compress-type=lz4") }
        let (name, value) = (Name.present(of: String(pair.1)), String(pair.2))
        if name.hasPrefix("no-") || name.hasPrefix("reset-") {
            throw BackupError(
                "\(pair.1): the prefixes no- and reset- are not supported; write OPTION=n to turn an "
                    + "option off, or OPTION= to reset it")
        }
        if name.hasPrefix("repo"), !name.hasPrefix("repo1-") {
            throw BackupError("\(pair.1): at most two repositories are supported; see --second-repository")
        }
        if let refusal = refusals.first(where: { $0.0.contains(where: name.hasPrefix) }) {
            throw BackupError("\(pair.1) can't be set: \(refusal.1)")
        }
        if name == Name.type, value == "s3" {
            throw BackupError("\(pair.1)=s3: write --repository s3://BUCKET/PREFIX")
        }
        if !isFromFile, !value.isEmpty, Name.secrets.contains(name) {
            throw BackupError(
                "\(pair.1) is a secret, and other users of this machine can see the command line: "
                    + "use --option-file")
        }
        return BackupRepository.Option(name, value)
    }
}
