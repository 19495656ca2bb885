import Backup
import Config
import Control
import Platform
import Postgres
import Supervision

/// Parses the flags that describe a backup repository (`CommandTable.repositoryFlags`). The files that those
/// flags name are read by this process, with the permissions of the user who runs the command.
struct RepositoryArguments {
    /// An error in a flag's value, or in a file that a flag names. The message never quotes a file's content,
    /// which may be secret.
    struct BackupArgumentError: Error, CustomStringConvertible {
        let description: String
        /// The command's exit code: `usage` for an invalid flag value, and `refused` for an unreadable or
        /// invalid file.
        var code = ExitCode.usage
    }

    private typealias Name = BackupRepository.OptionName
    private typealias Option = BackupRepository.Option

    private static let mostLocationBytes = 512
    private static let mostAuthorityBytes = 12 << 10
    private static let mostFileBytes = 64 << 10

    let invocation: Invocation
    let environment = ChildProcess.ownEnvironment

    /// Returns a complete repository definition that is built from the flags alone, for a command that cannot
    /// get the missing values from a running cluster. The pgBackRest stanza is left empty; the caller looks
    /// it up with `PgBackRest.stanzas`.
    func repository() throws(BackupArgumentError) -> BackupRepository {
        let change = try change()
        do { return try change.applied(to: nil, stanza: "") } catch {
            throw BackupArgumentError(description: error.description)
        }
    }

    /// Returns a change that contains only the repository settings that the user has given.
    func change() throws(BackupArgumentError) -> RepositoryChange {
        var change = RepositoryChange()
        change.location = try location(.repository)
        change.options = try endpoint()
        if let region = invocation[.s3Region] {
            guard region.wholeMatch(of: #/[A-Za-z0-9_.-]{1,64}/#) != nil else {
                throw wrong(.s3Region, "a name such as eu-west-1")
            }
            change.options.append(Option(Name.region, region))
        }
        if let style = invocation[.s3UriStyle] {
            guard ["host", "path"].contains(style) else { throw wrong(.s3UriStyle, "host or path") }
            change.options.append(Option(Name.uriStyle, style))
        }
        change.certificateAuthority = try authority()
        (change.extraOptions, change.extraSecrets) = (try options(), try secretOptions())
        let extras = (change.extraOptions ?? []) + (change.extraSecrets ?? [])
        let isS3 = [Flag.repository, .secondRepository].contains {
            invocation[$0]?.hasPrefix("s3://") == true
        }
        change.secrets = try keys(readsEnvironment: isS3 && !extras.contains { $0.name.hasPrefix(Name.key) })
        if let lines = try lines(of: .passphraseFile) {
            let passphrase: String
            do { passphrase = try PasswordValidator.read(Array(lines.joined(separator: "\n").utf8)) } catch {
                throw bad(.passphraseFile, "the passphrase \(error)")
            }
            change.options.append(Option(Name.cipher, "aes-256-cbc"))
            change.secrets.append(Option(Name.passphrase, passphrase))
        }
        return change
    }

    /// Returns the error for an invalid value of `flag`; `right` describes a valid value. The message does
    /// not include the given value, because a URL may contain a password.
    private func wrong(_ flag: Flag, _ right: String) -> BackupArgumentError {
        BackupArgumentError(description: "--\(flag): must be \(right)")
    }

    private func bad(_ flag: Flag, _ why: String) -> BackupArgumentError {
        BackupArgumentError(description: "--\(flag) \(invocation[flag] ?? ""): \(why)", code: .refused)
    }

    // MARK: values

    func location(_ flag: Flag) throws(BackupArgumentError) -> String? {
        guard let given = invocation[flag] else { return nil }
        guard given.utf8.count <= Self.mostLocationBytes, !given.utf8.contains(where: { $0 < 0x20 }) else {
            throw wrong(flag, "one line of at most \(Self.mostLocationBytes) bytes")
        }
        let start = given.hasPrefix("s3://") ? "s3://" : "/"
        let parts = given.dropFirst(start.count).split(separator: "/")
        guard given.hasPrefix(start), !parts.isEmpty, !parts.contains("."), !parts.contains(".."),
            parts.last?.last != " "
        else { throw wrong(flag, "an absolute path such as /mnt/backups, or s3://BUCKET/PREFIX") }
        if start != "/", parts[0].wholeMatch(of: #/[A-Za-z0-9][A-Za-z0-9._-]*/#) == nil {
            throw wrong(
                flag, "s3://BUCKET/PREFIX; give the server with --s3-endpoint and the keys with --s3-key-file"
            )
        }
        return start + parts.joined(separator: "/")
    }

    private func options() throws(BackupArgumentError) -> [Option]? {
        do throws(BackupError) {
            return try invocation[.option]?.split(separator: "\n").map { text throws(BackupError) in
                try PgBackRestOptionParser.read(String(text), isFromFile: false)
            }
        } catch { throw BackupArgumentError(description: "--option: \(error)") }
    }

    private func endpoint() throws(BackupArgumentError) -> [Option] {
        guard let given = invocation[.s3Endpoint] else { return [] }
        if given.hasPrefix("http://") {
            throw wrong(.s3Endpoint, "an https:// address, because pgBackRest always connects to S3 with TLS")
        }
        let form = #/(?:https://)?([A-Za-z0-9_][A-Za-z0-9_.-]{0,252})(?::([0-9]{1,5}))?/?/#
        guard let match = given.wholeMatch(of: form), let port = UInt16(match.2 ?? "443"), port > 0 else {
            throw wrong(.s3Endpoint, "HOST[:PORT] or https://HOST[:PORT], without the bucket")
        }
        return [Option(Name.endpoint, String(match.1)), Option(Name.port, String(port))]
    }

    // MARK: files

    /// Returns the non-empty lines of the file that `flag` names, or nil if the flag was not given.
    private func lines(of flag: Flag) throws(BackupArgumentError) -> [String]? {
        guard let path = invocation[flag] else { return nil }
        do {
            let bytes = try Files.readAll(path == "-" ? "/dev/stdin" : path, limit: Self.mostFileBytes)
            return try String(savedFile: bytes).split(whereSeparator: \.isNewline).map(String.init)
        } catch { throw bad(flag, "\(error)") }
    }

    /// Returns the pgBackRest options in the file that `--option-file` names, or nil if the flag was not
    /// given. Comments and section headings, as in a pgbackrest.conf, are skipped.
    private func secretOptions() throws(BackupArgumentError) -> [Option]? {
        guard let lines = try lines(of: .optionFile) else { return nil }
        var options: [Option] = []
        for line in lines where line.prefixMatch(of: #/\s*(#|;|\[|$)/#) == nil {
            do { options.append(try PgBackRestOptionParser.read(line, isFromFile: true)) } catch {
                throw bad(.optionFile, "option \(options.count + 1): \(error)")
            }
        }
        guard !options.isEmpty else { throw bad(.optionFile, "the file has no line of the form KEY=VALUE") }
        return options
    }

    private static func refusal(toSecret text: String) -> String? {
        PasswordValidator.problem(with: text, for: "pgBackRest")
    }

    private func authority() throws(BackupArgumentError) -> String? {
        guard let text = try lines(of: .s3CaFile)?.joined(separator: "\n") else { return nil }
        // Only the certificates are extracted, so that a private key in the same file is never sent to the
        // cluster.
        let form = #/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/#
        let certificates = text.matches(of: form).map { $0.0 + "\n" }.joined()
        guard !certificates.isEmpty else { throw bad(.s3CaFile, "the file has no certificate in PEM format") }
        guard certificates.utf8.count <= Self.mostAuthorityBytes else {
            throw bad(
                .s3CaFile, "the certificates in the file must not exceed \(Self.mostAuthorityBytes >> 10) kB")
        }
        return certificates
    }

    private func keys(readsEnvironment: Bool) throws(BackupArgumentError) -> [Option] {
        let lines = try lines(of: .s3KeyFile)
        guard let values = lines.map(credentials) ?? (readsEnvironment ? environment : nil) else { return [] }
        let (key, secret) = (values["AWS_ACCESS_KEY_ID"] ?? "", values["AWS_SECRET_ACCESS_KEY"] ?? "")
        if lines == nil, key.isEmpty, secret.isEmpty { return [] }
        let problem = { (why: String) in
            lines == nil
                ? BackupArgumentError(description: "the environment's S3 keys: \(why)") : bad(.s3KeyFile, why)
        }
        guard !key.isEmpty, !secret.isEmpty else {
            let other = lines == nil ? "" : ", or else two lines with the key id and the secret key"
            throw problem("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are both needed\(other)")
        }
        guard values["AWS_SESSION_TOKEN", default: ""].isEmpty else {
            throw problem(
                "AWS_SESSION_TOKEN is set, so these S3 keys are temporary. WAL archiving would stop "
                    + "when they expire: use permanent access keys"
            )
        }
        if let why = Self.refusal(toSecret: key) ?? Self.refusal(toSecret: secret) {
            throw problem("a key \(why)")
        }
        return [Option(Name.key, key), Option(Name.keySecret, secret)]
    }

    /// Parses the lines of an S3 key file, and returns the credentials by the names of their AWS environment
    /// variables. If the file has several profiles, the function uses the profile that AWS_PROFILE names, or
    /// else the profile `default`.
    private func credentials(in file: [String]) -> [String: String] {
        let lines = file.map { String($0.trimmingPrefix(#/\s+/#).replacing(#/\s+$/#, with: "")) }
            .filter { !$0.isEmpty && !$0.hasPrefix("#") && !$0.hasPrefix(";") }
        var profiles: [String: [String: String]] = [:]
        var profile = "default"
        for line in lines {
            if let heading = line.wholeMatch(of: #/\[\s*(?:profile\s+)?(.*?)\s*\]/#) {
                profile = String(heading.1)
            } else if let pair = line.wholeMatch(of: #/(?i)(?:export\s+)?(aws_\w+)\s*=\s*(["']?)(.*)\2/#) {
                profiles[profile, default: [:]][pair.1.uppercased()] = String(pair.3)
            }
        }
        if profiles.isEmpty, lines.count == 2 {
            return ["AWS_ACCESS_KEY_ID": lines[0], "AWS_SECRET_ACCESS_KEY": lines[1]]
        }
        let only = profiles.count == 1 ? profiles.first?.value : nil
        return only ?? profiles[environment["AWS_PROFILE"] ?? "default"] ?? [:]
    }
}
