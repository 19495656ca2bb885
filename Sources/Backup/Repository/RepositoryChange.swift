public import Postgres
public import Supervision

/// What a command line says of a repository. What it does not name stays as it is.
public struct RepositoryChange: Hashable, Codable, Sendable {
    public var location: String?
    public var options: [BackupRepository.Option] = []
    public var secrets: [BackupRepository.Option] = []
    public var certificateAuthority: String?

    public init() {}

    public var isEmpty: Bool { self == RepositoryChange() }

    /// - Parameter stanza: used only where there is no `present` repository.
    /// - Throws: when the result would be incomplete, naming the flag that is missing.
    public func applied(to present: BackupRepository?, stanza: String) throws(BackupError) -> BackupRepository
    {
        typealias Name = BackupRepository.Name
        guard let location = location ?? present?.location else {
            throw BackupError("--repository is missing: give a directory or s3://BUCKET/PREFIX")
        }
        var next = present ?? BackupRepository(location: location, stanza: stanza)
        next.location = location
        next.options = Self.merged(next.options, options)
        next.secrets = Self.merged(next.secrets, secrets)
        next.certificateAuthority = certificateAuthority ?? next.certificateAuthority
        guard next.isS3 else {
            guard (options + secrets).allSatisfy({ Name.ofCipher.contains($0.name) }),
                certificateAuthority == nil
            else {
                throw BackupError("the flags --s3-… need --repository s3://BUCKET/PREFIX, not a directory")
            }
            next.options.removeAll { !Name.ofCipher.contains($0.name) }
            next.secrets.removeAll { !Name.ofCipher.contains($0.name) }
            next.certificateAuthority = nil
            return next
        }
        guard let host = next[Name.endpoint] else {
            throw BackupError("--s3-endpoint is missing: give a host such as s3.eu-west-1.amazonaws.com")
        }
        // With the key type `shared`, pgBackRest asks no metadata service for them.
        guard next[Name.key] != nil, next[Name.keySecret] != nil else {
            throw BackupError(
                "the S3 keys are missing: give --s3-key-file, or set AWS_ACCESS_KEY_ID and "
                    + "AWS_SECRET_ACCESS_KEY"
            )
        }
        let defaults: [BackupRepository.Option] = [
            .init(Name.region, "us-east-1"), .init("repo1-s3-key-type", "shared"),
            .init(Name.uriStyle, host.hasSuffix(".amazonaws.com") ? "host" : "path"),
        ]
        next.options = Self.merged(defaults, next.options)
        return next
    }

    /// Sorted, so that equal settings make equal policies.
    private static func merged(
        _ old: [BackupRepository.Option], _ new: [BackupRepository.Option]
    ) -> [BackupRepository.Option] {
        (old.filter { option in !new.contains { $0.name == option.name } } + new).sorted { $0.name < $1.name }
    }
}
