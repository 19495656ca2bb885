internal import Platform

/// For whom the proxy may end TLS, and with which keys. The agent writes it to the runtime directory: a line
/// `pass CIDR` for each network whose clients may need their certificate, and then keys in PEM form.
struct TLSPolicy {
    static let fileName = "session-keys"

    let keys: ServerKeys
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
    }

    func passes(_ client: SocketAddress) -> Bool { passed.contains { $0.contains(client) } }
}
