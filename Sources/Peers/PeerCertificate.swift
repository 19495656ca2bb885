internal import COpenSSL
internal import Platform

/// What proves one member, and the authority that must have signed the others'.
public struct PeerCertificate: Sendable {
    /// Where it comes from, as the settings say; the texts are paths.
    public enum Source: Equatable, Sendable {
        /// An operator makes and renews it.
        case files(certificate: String, key: String, authorities: String)
        /// It is issued here, with the key of one of the authorities.
        case authority(key: String, authorities: String)
        /// It is issued here, by the authority that follows from the cluster's secret.
        case secret(ClusterSecret)

        /// What a person does when it is about to end.
        public var remedy: String {
            switch self {
            case .files(let certificate, _, _): "put a new certificate into \(certificate)"
            case .authority(let key, let authorities):
                "renewal needs the CA's key and certificate. Check that \(key) is readable, and that "
                    + "the CA certificate in \(authorities) is not about to expire"
            case .secret: "restart matriarchd"
            }
        }
    }

    /// Whose it is.
    public struct Holder: Sendable {
        let name: String
        let instance: String

        public init(name: String, instance: String) { (self.name, self.instance) = (name, instance) }
    }

    public let source: Source
    let holder: Holder
    let pair: KeyPair
    /// In PEM form, with their lists of what is revoked.
    public let authorities: [UInt8]
    /// When it was read or issued, in seconds since 1970.
    private let obtained: Int64
    /// When it or an authority in its chain ends, in seconds since 1970. Peers accept it for seven days more.
    public private(set) var end: Int64 = 0
    /// Of its public key, by which it is revoked.
    public private(set) var keyFingerprint: String?
    /// Postgres knows a client by that alone; peers also by its other names.
    public private(set) var isNamedByCommonName = false

    /// In PEM form, with the private key behind it.
    public var textWithKey: [UInt8] { pair.certificate + [UInt8(ascii: "\n")] + pair.key }

    /// Reads or issues it, and judges it as a peer would.
    ///
    /// - Parameter now: seconds since 1970.
    /// - Throws: `CertificateError`, which names the setting and says what would be right.
    public init(_ source: Source, for holder: Holder, at now: Int64) throws {
        (self.source, self.holder, obtained) = (source, holder, now)
        do {
            (pair, authorities) = try Self.obtain(source, for: holder, at: now)
        } catch let failure as Authority.Trouble {
            throw CertificateError(source, holder.name, failure: failure.code, reason: "signing failed")
        }
        let context = try TLSContext(proof: Proof(certificate: self))
        end = context.end ?? 0
        keyFingerprint = context.keyFingerprint
        isNamedByCommonName = context.hasCommonName(holder.name)
    }

    /// The one that takes its place; nil when no file has changed and none is due. Reads files.
    public func successor(at now: Int64) throws -> PeerCertificate? {
        let next = try PeerCertificate(source, for: holder, at: now)
        if next.hasOtherAuthorities(than: self) || next.pair.key != pair.key { return next }
        if case .files = source { return next.pair == pair ? nil : next }
        return now / Authority.period > obtained / Authority.period ? next : nil
    }

    /// Whether whom this one accepts may be somebody else than whom that one does.
    func hasOtherAuthorities(than other: PeerCertificate) -> Bool {
        if case .secret = source { source != other.source } else { authorities != other.authorities }
    }

    private static func obtain(_ source: Source, for holder: Holder, at now: Int64) throws
        -> (KeyPair, authorities: [UInt8])
    {
        let authority: Authority
        switch source {
        case .files(let certificate, let key, let authorities):
            let pair = KeyPair(
                certificate: try read("tls_certificate_file", certificate), key: try read("tls_key_file", key)
            )
            return (pair, try read("tls_ca_file", authorities))
        case .authority(let key, let authorities):
            authority = Authority(
                certificates: try read("tls_ca_file", authorities), key: try read("tls_ca_key_file", key))
        case .secret(let secret): authority = try .derived(from: secret)
        }
        return (try authority.issue(to: holder, at: now), authority.certificates)
    }

    private static func read(_ setting: String, _ path: String) throws -> [UInt8] {
        do { return try Files.readAll(path, limit: 1 << 20) } catch {
            throw CertificateError(
                "\(setting) = '\(path)': \(error): the file must be readable by the user that runs "
                    + "this program")
        }
    }
}
