internal import Issuing
internal import Platform
package import Supervision
internal import Synchronization

/// The client side of TLS for replication. This type provides the certificates and libpq parameters with
/// which this member authenticates to its upstream server and verifies that server.
struct ReplicationClientTLS {
    /// The kind of authentication that a replication connection uses. Changing the kind requires a new
    /// connection.
    enum Kind {
        case password
        /// The connection uses the certificates of the option `replication_certificates`, which is set to
        /// `offer` or `require`.
        case offer, require
        /// The connection uses certificates from the agents' built-in authority, because the setting `tls` is
        /// on.
        case agents

        /// Infers the kind from the libpq parameters of a connection.
        ///
        /// - Parameter parameters: The contents of a libpq service file, or the connection string that the
        ///   walreceiver reports.
        init(of parameters: String) {
            let words = parameters.utf8.split { $0 == UInt8(ascii: " ") || $0 == UInt8(ascii: "\n") }
            func has(_ start: String) -> Bool { words.contains { $0.starts(with: start.utf8) } }
            if !has("sslcert=") {
                self = .password
            } else if has("sslcrl=") {
                self = .agents
            } else {
                self = has("sslrootcert=") ? .require : .offer
            }
        }

        init(at stage: TLSStage, _ setting: ReplicationTLS?) {
            self = stage.isUsed ? .agents : setting.map { $0.isRequired ? .require : .offer } ?? .password
        }
    }

    /// The lock that serializes writes to the certificate files, because two operations on different threads
    /// may install them at the same time.
    private static let writing = Mutex(())

    private let instance: PostgresInstance
    private let files: TLSFiles

    init(_ instance: PostgresInstance) { (self.instance, files) = (instance, TLSFiles(instance)) }

    /// Returns libpq's TLS parameters for a connection to another member.
    ///
    /// If that member presents an operator's certificate, the built-in authority cannot verify it, so SCRAM
    /// does instead. The server proves that it knows the role's password, and channel binding ties that proof
    /// to the server's certificate.
    func parameters(_ tls: Upstream.TLS?) -> [String: String] {
        guard let tls else { return instance.replicationTLS?.parameters ?? [:] }
        let own = ["sslcert": files.client, "sslkey": files.client, "sslcrl": files.absent]
        let verifying =
            tls.isOwnCertificate
            ? ["sslmode": "require", "channel_binding": "require", "sslrootcert": files.absent]
            : ["sslmode": "verify-ca", "sslrootcert": files.roots]
        return own.merging(verifying) { $1 }
    }

    /// Returns libpq's TLS parameters for `upstream`, which is either another member or the external source
    /// server of a standby cluster. A connection to an external source uses only the certificate files that
    /// the setting `standby_source` names, and never libpq's default files in the home directory.
    func parameters(for upstream: Upstream) -> [String: String] {
        guard let given = upstream.foreignParameters else { return parameters(upstream.tls) }
        let unnamed = ["sslcert", "sslkey", "sslrootcert", "sslcrl"].map { ($0, files.absent) }
        return given.merging(unnamed) { named, _ in named }
    }

    func install(for upstream: Upstream) throws(PostgresError) {
        guard let keys = upstream.tls?.keys else { return }
        do { try install(keys, role: upstream.role) } catch {
            throw .refused("writing the certificate for replication", "\(error)")
        }
    }

    /// Writes the client certificate for `role` and the root certificates that verify other members. Nothing
    /// is issued if the files are already up to date. Open connections are not affected.
    func install(_ keys: ClusterKeys, role: String) throws {
        let authority = ClusterCertificateAuthority(keys)
        let digest = authority.digest(of: [role, "\(keys.isFormerValid)"])
        // The authorities of the option `replication_certificates` are trusted too. Until the setting `tls`
        // reaches the stage `required`, an upstream server may still present a certificate from them.
        let others =
            try instance.replicationTLS.map { try OperatorTLSSettings.text(of: $0.authoritiesFile) } ?? ""
        try Self.writing.withLock { _ in
            let (client, roots) = (TLSFiles.PEMBundle(files.client), TLSFiles.PEMBundle(files.roots))
            if client.isMade(from: digest), roots.isMade(from: digest), roots.ends(with: others) { return }
            try Files.makeDirectory(files.directory)
            try roots.write(digest: digest, authority.roots(withFormer: keys.isFormerValid), others: others)
            try client.write(digest: digest, authority.client(role: role))
        }
    }
}

extension ClusterCertificateAuthority {
    package init(_ keys: ClusterKeys) { self.init(key: keys.current, former: keys.former) }
}
