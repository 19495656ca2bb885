internal import Config
internal import Glibc
internal import Platform
internal import Supervision

/// Implements the option `replication_certificates`, with which members authenticate each other by their
/// agents' certificates when they stream WAL or clone (docs/operate/certificates.md). The setting `tls`
/// supersedes this option (docs/internals/security.md).
///
/// Postgres and libpq use copies of the certificate files in the runtime directory. This has three benefits:
/// only validated files are copied, the copies get the permissions that Postgres and libpq require, and base
/// backups do not include them.
public struct ReplicationTLS: Hashable, Sendable {
    private let directory: String
    /// Whether members must present a certificate. If it is false, certificates are only offered, and the
    /// password authenticates the connection.
    public let isRequired: Bool

    public init(runtimeDirectory: String, isRequired: Bool) {
        directory = runtimeDirectory
        self.isRequired = isRequired
    }

    /// The path of the file with this member's certificate and private key. Both are in one file so that they
    /// are replaced atomically.
    var memberFile: String { directory + "/member.pem" }
    var authoritiesFile: String { directory + "/authorities.pem" }
    private var settingsFile: String { directory + "/tls.conf" }

    /// The line in the agent's Postgres configuration file that includes the TLS settings. It uses
    /// `include_if_exists`, so that a backup that is restored on another machine starts without the included
    /// file.
    var includeLine: String { "include_if_exists \(settingsFile.asSettingValue)\n" }

    /// The TLS settings for Postgres. The revocation list settings are cleared, because with a revocation
    /// list Postgres would reject every certificate authority that has no list of its own.
    package var settings: [String: String] {
        [
            "ssl": "on", "ssl_cert_file": memberFile, "ssl_key_file": memberFile,
            "ssl_ca_file": authoritiesFile, "ssl_crl_file": "", "ssl_crl_dir": "",
        ]
    }

    var parameters: [String: String] {
        let own = ["sslcert": memberFile, "sslkey": memberFile]
        guard isRequired else { return own }
        return own.merging(["sslmode": "verify-ca", "sslrootcert": authoritiesFile]) { $1 }
    }

    /// Writes the PEM files and the TLS settings, and tells a running Postgres to reload. Open connections
    /// are not affected.
    public func install(member: [UInt8], authorities: [UInt8], at instance: PostgresInstance) throws {
        try Files.replaceDurably(authoritiesFile, authorities, mode: 0o644)
        try Files.replaceDurably(memberFile, member)
        let lines = settings.map { "\($0) = \($1.asSettingValue)\n" }.sorted()
        try Files.replaceIfDifferent(settingsFile, lines.joined())
        try Postmaster.find(instance)?.signal(SIGHUP)
    }
}

extension PostgresInstance {
    /// Returns the `replication_certificates` configuration if it determines Postgres's certificates at the
    /// given stage of turning on the setting `tls`, and nil otherwise. The configuration stays in effect
    /// until the last stage, `required`, because before that stage a standby may support no other
    /// certificates.
    func replicationTLS(at stage: TLSStage) -> ReplicationTLS? { stage == .required ? nil : replicationTLS }
}
