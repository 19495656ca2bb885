import Config
import Peers
import Platform
import Postgres
import Supervision

/// Loads the cluster secret and the certificate with which agents authenticate to each other.
extension Configuration {
    /// Loads the credentials with which this node authenticates to its peers: a certificate, the cluster
    /// secret, or both.
    ///
    /// - Parameters:
    ///   - instance: the identifier of this node's state directory, for which a certificate is issued. A
    ///     caller that only checks the files may pass any value.
    ///   - rotated: the last secret rotation that the cluster has committed. If that rotation replaced the
    ///     secret in this node's file, the new secret is used.
    func loadProof(instance: String = "", rotated: RotatedSecret? = nil) throws -> PeerAuthentication {
        var source = operatorsCertificate
        let isLeft = clusterSecretFile == nil && Files.exists(clusterSecretPath)
        if source != nil, isLeft {
            // A secret file in the default place stays in use beside the certificate. Otherwise a node that
            // generated the secret at bootstrap would reject the members that have no certificate yet.
            Log.notice(
                "the cluster secret is still accepted from other agents, in addition to "
                    + "certificates. To end that, remove \(clusterSecretPath), but only after every "
                    + "member has a certificate")
        }
        let found = source == nil || clusterSecretFile != nil || isLeft ? try loadSecret() : nil
        let secret = try found.map { try SecretFiles(self).secret(inPlaceOf: $0, rotated) }
        if source == nil, replicationCertificates != .off { source = secret.map { .secret($0) } }
        let holder = PeerCertificate.CertificateSubject(name: nodeName, instance: instance)
        let certificate = try source.map { try PeerCertificate($0, for: holder, at: WallClock.now().seconds) }
        try certificate?.check(for: postgresInstance)
        return PeerAuthentication(secret: secret, certificate: certificate)
    }

    private var operatorsCertificate: PeerCertificate.Source? {
        guard let tlsCAFile else { return nil }
        if let tlsCAKeyFile { return .authority(key: tlsCAKeyFile, authorities: tlsCAFile) }
        guard let tlsCertificateFile, let tlsKeyFile else { return nil }
        return .files(certificate: tlsCertificateFile, key: tlsKeyFile, authorities: tlsCAFile)
    }

    /// Loads the cluster secret from its file. A node that has no peers, no `cluster_secret_file` setting and
    /// no such file generates a secret, which the operator copies to the nodes that join later.
    private func loadSecret() throws -> ClusterSecret {
        let path = clusterSecretPath
        if clusterSecretFile == nil, peers.isEmpty, !Files.exists(path) {
            Log.notice("there was no cluster secret, so a new one was created", [("file", path)])
            return try ClusterSecret.create(path)
        }
        return try ClusterSecret.load(path)
    }
}

extension PeerCertificate {
    /// Writes the certificate's files for Postgres, if replication uses certificates.
    func install(at instance: PostgresInstance) throws {
        try check(for: instance)
        try instance.replicationTLS?.install(member: textWithKey, authorities: authorities, at: instance)
    }

    fileprivate func check(for instance: PostgresInstance) throws(StartError) {
        guard instance.replicationTLS != nil, !isNamedByCommonName else { return }
        throw StartError(
            "tls_certificate_file: the certificate's common name (CN) must be the node_name when "
                + "replication_certificates is used. Postgres checks no other name in the certificate"
        )
    }
}
