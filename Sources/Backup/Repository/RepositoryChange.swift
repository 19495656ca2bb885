public import Postgres
public import Supervision

/// The changes to a backup repository's settings that were given on a command line. Settings that the command
/// line does not mention keep their values.
public struct RepositoryChange: Hashable, Codable, Sendable {
    public var location: String?
    public var options: [BackupRepository.Option] = []
    public var secrets: [BackupRepository.Option] = []
    public var certificateAuthority: String?
    /// The pgBackRest options that were given with `--option`; nil if there were none. `extraSecrets` holds
    /// those from `--option-file`.
    public var extraOptions: [BackupRepository.Option]?
    public var extraSecrets: [BackupRepository.Option]?

    public init() {}

    public var isEmpty: Bool { self == RepositoryChange() }

    /// Returns the repository settings that result from applying this change to `present`.
    ///
    /// - Parameter stanza: The stanza name for a new repository. It is used only if `present` is nil.
    /// - Throws: An error that names the missing flag, if the resulting settings would be incomplete.
    public func applied(to present: BackupRepository?, stanza: String) throws(BackupError) -> BackupRepository
    {
        typealias Name = BackupRepository.OptionName
        guard let location = location ?? present?.location else {
            throw BackupError("--repository is missing: give a directory or s3://BUCKET/PREFIX")
        }
        var next = present?.withoutRetention ?? BackupRepository(location: location, stanza: stanza)
        next.location = location
        next.options = Self.merged(next.options, options)
        next.secrets = Self.merged(next.secrets, secrets)
        next.certificateAuthority = certificateAuthority ?? next.certificateAuthority
        if !next.isS3 {
            guard self == withoutS3Flags else {
                throw BackupError(
                    "the --s3-… flags apply only to --repository s3://BUCKET/PREFIX, not a directory")
            }
            if present?.isS3 == true {
                next.remove { $0.hasPrefix("repo1-s3-") || $0.hasPrefix("repo1-storage-") }
                next.certificateAuthority = nil
            }
        }
        let extras = ((extraOptions ?? []) + (extraSecrets ?? [])).map { Name.present(of: $0.name) }
        next.remove { [isS3 = next.isS3] in extras.contains(Name.present(of: $0)) || isS3 && $0 == Name.type }
        next.options = Self.merged(next.options, extraOptions?.filter { !$0.value.isEmpty } ?? [])
        next.secrets = Self.merged(next.secrets, extraSecrets?.filter { !$0.value.isEmpty } ?? [])
        guard next.isS3 else { return next }
        guard let host = next[Name.endpoint] else {
            throw BackupError("--s3-endpoint is missing: give a host such as s3.eu-west-1.amazonaws.com")
        }
        // The key type `shared` requires explicit S3 keys, because pgBackRest then does not fetch them from a
        // cloud metadata service.
        guard
            next[Name.keyType] ?? "shared" != "shared" || next[Name.key] != nil && next[Name.keySecret] != nil
        else {
            throw BackupError(
                "the S3 keys are missing: give --s3-key-file, or set AWS_ACCESS_KEY_ID and "
                    + "AWS_SECRET_ACCESS_KEY"
            )
        }
        let defaults: [BackupRepository.Option] = [
            .init(Name.region, "us-east-1"), .init(Name.keyType, "shared"),
            .init(Name.uriStyle, host.hasSuffix(".amazonaws.com") ? "host" : "path"),
        ]
        next.options = Self.merged(defaults.filter { next[$0.name] == nil }, next.options)
        return next
    }

    /// This change without the settings of the `--s3-…` flags, which do not apply to a repository in a
    /// directory.
    public var withoutS3Flags: RepositoryChange {
        var rest = self
        rest.options.removeAll { !BackupRepository.OptionName.ofCipher.contains($0.name) }
        rest.secrets.removeAll { !BackupRepository.OptionName.ofCipher.contains($0.name) }
        rest.certificateAuthority = nil
        return rest
    }

    /// Merges two lists of options, where `new` overrides `old`. The result is sorted by name, so that
    /// policies with the same settings compare as equal.
    private static func merged(
        _ old: [BackupRepository.Option], _ new: [BackupRepository.Option]
    ) -> [BackupRepository.Option] {
        Dictionary((old + new).map { ($0.name, $0) }) { $1 }.values.sorted { $0.name < $1.name }
    }
}
