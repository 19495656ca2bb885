internal import Glibc
internal import Platform
internal import Supervision

/// `replication_certificates`: members show each other their agents' certificates when they stream or clone
/// (docs/operate/certificates.md). The setting `tls` takes its place (docs/internals/security.md).
///
/// Postgres and libpq get copies of the files in the runtime directory. Only validated files are copied, they
/// get the mode that both insist on, and no base backup includes them there.
public struct ReplicationTLS: Hashable, Sendable {
    private let directory: String
    /// When this is false, certificates are only offered, and the password decides.
    public let isRequired: Bool

    public init(runtimeDirectory: String, isRequired: Bool) {
        directory = runtimeDirectory
        self.isRequired = isRequired
    }

    /// Certificate and key share one file, so that no reader sees one without the other.
    var memberFile: String { directory + "/member.pem" }
    var authoritiesFile: String { directory + "/authorities.pem" }
    private var settingsFile: String { directory + "/tls.conf" }

    /// The line for the managed settings. A backup that is restored elsewhere finds no such file, and still
    /// starts.
    var includeLine: String { "include_if_exists \(settingsFile.asSettingValue)\n" }

    /// The settings for Postgres. With a revocation list it would refuse every authority that has none.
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

    /// Writes the PEM files and signals a running Postgres. Open connections are not affected.
    public func install(member: [UInt8], authorities: [UInt8], at instance: PostgresInstance) throws {
        try Files.replaceDurably(authoritiesFile, authorities, mode: 0o644)
        try Files.replaceDurably(memberFile, member)
        let lines = settings.map { "\($0) = \($1.asSettingValue)\n" }.sorted()
        try Files.replaceIfDifferent(settingsFile, lines.joined())
        try Postmaster.find(instance)?.signal(SIGHUP)
    }
}

extension PostgresInstance {
    /// `replication_certificates`, while it decides what Postgres presents and asks for: at each stage but
    /// the last a standby may know nothing else.
    func replicationTLS(at stage: TLSStage) -> ReplicationTLS? { stage == .required ? nil : replicationTLS }
}
