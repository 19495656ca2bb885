internal import Platform

/// For whom the proxy may terminate TLS, and with which keys. The agent writes it to the runtime directory: a
/// line `pass CIDR` for each network whose clients may need their certificate, then keys in PEM form, and
/// then this node's own server certificate. The line `shared key` says that all members have that
/// certificate's key.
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
            throw Failure("\(MessageCode.library) can't be loaded")
        }
        (self.keys, passed) = (keys, ranges.compactMap(\.self))
        ownCertificate = keys.certificate(in: text)
        isOwnKeyShared = text.split(separator: "\n").contains("shared key")
    }

    func passes(_ client: SocketAddress) -> Bool { passed.contains { $0.contains(client) } }
}
