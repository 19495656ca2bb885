internal import Issuing
internal import Platform
package import Supervision
internal import Synchronization

/// How this member proves itself to the source of its WAL, and verifies that source.
struct ClientTLS {
    /// What a connection was made with. Another kind takes a new connection.
    enum Kind {
        case password
        /// The two values of `replication_certificates`.
        case offer, require
        /// The setting `tls`.
        case agents

        /// - Parameter parameters: a service file, or a connection string as the walreceiver shows it.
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

    /// Operations of two lanes install the files.
    private static let writing = Mutex(())

    private let instance: PostgresInstance
    private let files: TLSFiles

    init(_ instance: PostgresInstance) { (self.instance, files) = (instance, TLSFiles(instance)) }

    /// The connection parameters for libpq.
    ///
    /// A source with an operator's certificate is verified by SCRAM: it proves that it knows the role's
    /// password, and channel binding ties that proof to the certificate.
    func parameters(_ tls: Upstream.TLS?) -> [String: String] {
        guard let tls else { return instance.replicationTLS?.parameters ?? [:] }
        let own = ["sslcert": files.client, "sslkey": files.client, "sslcrl": files.absent]
        let verifying =
            tls.isOwnCertificate
            ? ["sslmode": "require", "channel_binding": "require", "sslrootcert": files.absent]
            : ["sslmode": "verify-ca", "sslrootcert": files.roots]
        return own.merging(verifying) { $1 }
    }

    /// The source of a standby cluster gets only the files that `standby_source` names, whatever HOME is.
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

    /// Issues nothing when the files are right. Open connections are not affected.
    func install(_ keys: ClusterKeys, role: String) throws {
        let authority = ClusterAuthority(keys)
        let digest = authority.digest(of: [role, "\(keys.isFormerValid)"])
        // Until TLS is required, a source may present the certificate of `replication_certificates`.
        let others = try instance.replicationTLS.map { try OperatorTLS.text(of: $0.authoritiesFile) } ?? ""
        try Self.writing.withLock { _ in
            let (client, roots) = (TLSFiles.Bundle(files.client), TLSFiles.Bundle(files.roots))
            if client.isMade(from: digest), roots.isMade(from: digest), roots.ends(with: others) { return }
            try Files.makeDirectory(files.directory)
            try roots.write(digest: digest, authority.roots(withFormer: keys.isFormerValid), others: others)
            try client.write(digest: digest, authority.client(role: role))
        }
    }
}

extension ClusterAuthority {
    package init(_ keys: ClusterKeys) { self.init(key: keys.current, former: keys.former) }
}
