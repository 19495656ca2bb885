internal import Platform

/// Says for which clients the proxy may terminate TLS, and with which keys. The agent writes this information
/// to the file `session-keys` in the runtime directory.
///
/// The file has a line `pass CIDR` for each network whose clients may have to present a client certificate to
/// Postgres, so that their TLS must pass through. This node's server certificate and private keys in PEM
/// format follow. The line `shared key` means that all members have the private key of that certificate.
struct TLSPolicy {
    static let fileName = "session-keys"

    let keys: ServerKeys
    /// The certificate that this node's Postgres presents; nil if there is none.
    let ownCertificate: ServerCertificate?
    let isOwnKeyShared: Bool
    private let passed: [AddressRange]

    init(_ text: String) throws(Failure) {
        let ranges = text.split(separator: "\n").filter { $0.hasPrefix("pass ") }
            .map { AddressRange($0.dropFirst(5)) }
        guard !ranges.contains(nil) else {
            throw Failure("a line of the proxy's TLS policy does not contain a valid network address")
        }
        guard let keys = ServerKeys(text) else {
            throw Failure("\(HMACSHA256.library) can't be loaded")
        }
        (self.keys, passed) = (keys, ranges.compactMap(\.self))
        ownCertificate = keys.certificate(in: text)
        isOwnKeyShared = text.split(separator: "\n").contains("shared key")
    }

    func passes(_ client: SocketAddress) -> Bool { passed.contains { $0.contains(client) } }
}
