internal import Consensus
internal import Issuing
internal import Platform
internal import Postgres
internal import Supervision

/// Generates the TLS certificate files and settings for a member that `matriarch release` converts to a plain
/// Postgres. The files are stored in the data directory, and the settings use relative paths, so that the
/// directory can be moved.
struct ReleasedTLS {
    private static let serverName = "tls_server.pem"
    private static let authorityName = "tls_authority.pem"

    private(set) var files: [String: String] = [:]
    private(set) var settings: [ReleasedSettings.Entry] = []
    /// The TLS parameters that the operator had set with ALTER SYSTEM and the agent had replaced with its own
    /// values. They are put back into postgresql.auto.conf.
    private(set) var restored: [ReleasedSettings.Entry] = []
    /// The libpq parameters with which a standby verifies the primary's identity; empty if the standby does
    /// not verify it.
    private(set) var verification: [ReleasedSettings.Entry] = []
    private(set) var notes: [String] = []

    private static let byAuthority: [ReleasedSettings.Entry] = [
        ("sslmode", "verify-ca"), ("sslrootcert", authorityName),
    ]

    init(_ member: ReleasedMember) throws {
        let own = OperatorTLSSettings(member.instance)
        if let security = member.document.security, security.tls != .off {
            try issue(security, own, member)
        } else if let tls = member.instance.replicationTLS, let given = member.certificateFiles {
            try copy(given, isRequired: tls.isRequired)
        }
        restored = OperatorTLSSettings.replaceable.compactMap { name in
            settings.contains { $0.key == name } ? nil : own.altered[name].map { (name, $0) }
        }
    }

    private mutating func issue(
        _ security: SecurityConfiguration, _ own: OperatorTLSSettings, _ member: ReleasedMember
    ) throws {
        let authority = ClusterCertificateAuthority(security.keys)
        let plan = try TLSPlan(security.tls, own, member.plain, isRunning: false)
        notes += plan.failures
        settings = [("ssl", "on")]
        // The CA and CRL files are cleared when the operator's files are unusable, because Postgres would not
        // start with them.
        if plan.settings["ssl_crl_file"] != nil { settings += [("ssl_ca_file", ""), ("ssl_crl_file", "")] }
        let isPrimarysOwn = member.upstream.map { security.ownCertificates.contains($0.id) } ?? false
        // If the primary uses the operator's own certificate, no CA that Matriarch knows has signed it. The
        // standby then authenticates the primary by SCRAM with channel binding instead.
        verification =
            isPrimarysOwn ? [("sslmode", "require"), ("channel_binding", "require")] : Self.byAuthority
        if !plan.state.isOwnCertificate || member.upstream != nil && !isPrimarysOwn {
            files[Self.authorityName] = try authority.roots(withFormer: security.keys.isFormerValid)
        }
        if plan.state.isOwnCertificate { return }
        let members = member.document.members
        let names =
            ["localhost", "127.0.0.1", "::1"] + members.map(\.address) + members.map(\.id.name)
            + security.tlsNames
        let end = WallClock.now().seconds + TLSFiles.lifetime
        files[Self.serverName] = try authority.server(names: names, until: end)
        settings += [("ssl_cert_file", Self.serverName), ("ssl_key_file", Self.serverName)]
        notes.append(
            "TLS: \(Self.serverName) expires on \(WallClock.iso8601((end, 0)).prefix(10)), and will "
                + "not be renewed automatically. Clients verify it with the same CA certificate as before "
                + "(\(Self.authorityName))")
    }

    private mutating func copy(_ given: ReleasedMember.CertificateFiles, isRequired: Bool) throws {
        files[Self.serverName] =
            try OperatorTLSSettings.text(of: given.certificate) + OperatorTLSSettings.text(of: given.key)
        files[Self.authorityName] = try OperatorTLSSettings.text(of: given.authorities)
        settings = [
            ("ssl", "on"), ("ssl_cert_file", Self.serverName), ("ssl_key_file", Self.serverName),
            ("ssl_ca_file", Self.authorityName), ("ssl_crl_file", ""), ("ssl_crl_dir", ""),
        ]
        if isRequired { verification = Self.byAuthority }
        notes.append(
            "TLS: the certificate \(given.certificate) and its key are copied into "
                + "\(Self.serverName). Replace that file before the certificate expires. Standbys log in "
                + "with a password, not with a certificate")
    }
}
