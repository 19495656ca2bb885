/// The name of a flag or an operand of a `matriarch` command. The raw value is used both on the command line
/// and in requests on the agent's control socket.
public enum Flag: String, CaseIterable, Sendable, CustomStringConvertible {
    case abort, address, all, app, at, check, command, config, database, directory, dynamic, effective, file
    case follow, `for`, force, format, from, help, host, ident, json, keep, key, keys, latest, major, maps
    case matter, name, node, now, off, option, output, owner, password, port, readonly, region, repository
    case role, rolling, round, secret, settings, since, source, stop, superuser, test, tls, to, type, user
    case watch, wide, without, yes
    case archiveTimeout = "archive-timeout"
    case binDirectory = "bin-directory"
    case diffEvery = "diff-every"
    case copy = "copy"
    case dryRun = "dry-run"
    case fullEvery = "full-every"
    case newCluster = "new-cluster"
    case noWait = "no-wait"
    case optionFile = "option-file"
    case passphraseFile = "passphrase-file"
    case passwordFile = "password-file"
    case s3CaFile = "s3-ca-file"
    case s3Endpoint = "s3-endpoint"
    case s3KeyFile = "s3-key-file"
    case s3Region = "s3-region"
    case s3UriStyle = "s3-uri-style"
    case secondRepository = "second-repository"
    case toLsn = "to-lsn"
    case toTime = "to-time"
    case verifyEvery = "verify-every"

    public var description: String { rawValue }
}

/// The values of a command's flags and operands. A flag that takes no value is stored with the value "true".
public typealias Arguments = [Flag: String]
