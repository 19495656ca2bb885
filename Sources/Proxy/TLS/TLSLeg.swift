internal import CProxyTLS

/// The proxy's end of a TLS connection with a client or a server. One thread uses it at a time.
final class TLSLeg: @unchecked Sendable {
    /// The room for results, which all legs of a worker share. Each call overwrites it.
    final class Room {
        fileprivate let plain = UnsafeMutablePointer<UInt8>.allocate(capacity: Int(TLS_ROOM_BYTES))
        fileprivate let cipher = UnsafeMutablePointer<UInt8>.allocate(capacity: Int(TLS_ROOM_BYTES))

        deinit {
            plain.deallocate()
            cipher.deallocate()
        }
    }

    struct Decrypted {
        let plain: Bytes
        /// What the peer must get: a part of the handshake, or an alert.
        let answer: Bytes
        let isClosed: Bool
        let hasFailed: Bool
    }

    static let chunkBytes = Int(TLS_CHUNK_BYTES)

    let handle: OpaquePointer
    /// That of the worker that has the leg.
    var room: Room
    /// The `HandshakeThread` is using the leg.
    var isLent = false

    /// A leg to a server.
    convenience init?(in room: Room) { self.init(tls_load() ? tls_connect() : nil, room) }

    /// A leg to a client.
    convenience init?(showing certificate: ServerCertificate, allowsOlderTLS: Bool, in room: Room) {
        self.init(tls_accept(certificate.handle, allowsOlderTLS), room)
    }

    private init?(_ handle: OpaquePointer?, _ room: Room) {
        guard let handle else { return nil }
        (self.handle, self.room) = (handle, room)
    }

    deinit { tls_free(handle) }

    var isEstablished: Bool { tls_is_established(handle) }
    /// Whether the client has named the protocol of PostgreSQL by ALPN.
    var hasAgreedOnProtocol: Bool { tls_has_protocol(handle) }

    /// Whether the server behind this leg has presented that certificate, and proved that it has the key.
    func hasShown(_ certificate: ServerCertificate) -> Bool { tls_identity_is_of(certificate.handle, handle) }

    /// The data that binds a SCRAM exchange to the server's certificate.
    var binding: [UInt8] {
        var binding = [UInt8](repeating: 0, count: Int(TLS_BINDING_BYTES))
        let count = tls_binding(handle, &binding)
        return Array(binding[..<count])
    }

    /// - Parameter bytes: at most `chunkBytes`, as for `encrypt`.
    func decrypt(_ bytes: Bytes) -> Decrypted { decrypt(bytes, in: room) }

    func decrypt(_ bytes: Bytes, in room: Room) -> Decrypted {
        var (plain, answer) = (
            tls_output(start: room.plain, count: 0), tls_output(start: room.cipher, count: 0)
        )
        let outcome = tls_decrypt(handle, bytes.start, bytes.count, &plain, &answer)
        return Decrypted(
            plain: Bytes(plain), answer: Bytes(answer), isClosed: outcome == TLS_CLOSED,
            hasFailed: outcome == TLS_FAILED)
    }

    func encrypt(_ bytes: Bytes) -> Bytes? {
        var output = tls_output(start: room.cipher, count: 0)
        return tls_encrypt(handle, bytes.start, bytes.count, &output) ? Bytes(output) : nil
    }

    /// The alert that ends the connection in order.
    func close() -> Bytes {
        var output = tls_output(start: room.cipher, count: 0)
        tls_close(handle, &output)
        return Bytes(output)
    }
}

/// A server's certificate with its chain and its key, which the proxy can show to clients.
///
/// `@unchecked Sendable`: it never changes, and OpenSSL lets several threads make connections from it.
final class ServerCertificate: @unchecked Sendable {
    fileprivate let handle: OpaquePointer
    /// The data that binds a SCRAM exchange to this certificate.
    let binding: [UInt8]

    fileprivate init?(_ handle: OpaquePointer?) {
        guard let handle else { return nil }
        var binding = [UInt8](repeating: 0, count: Int(TLS_BINDING_BYTES))
        let count = tls_identity_binding(handle, &binding)
        (self.handle, self.binding) = (handle, Array(binding[..<count]))
    }

    deinit { tls_identity_free(handle) }
}

/// The private keys that the cluster's servers may have.
final class ServerKeys {
    private let handle: OpaquePointer
    private var lastShown: ServerCertificate?

    /// - Parameter text: in PEM form.
    init?(_ text: String) {
        guard tls_load(), let handle = tls_keys_new() else { return nil }
        self.handle = handle
        var block: [UInt8] = []
        for line in [UInt8](text).split(separator: UInt8(ascii: "\n")) {
            block += line + [UInt8(ascii: "\n")]
            guard line.starts(with: "-----END ".utf8) else { continue }
            tls_keys_add(handle, block, block.count)
            block = []
        }
    }

    deinit { tls_keys_free(handle) }

    func know(_ server: TLSLeg) -> Bool { tls_keys_know(handle, server.handle) }

    /// The certificate that a server has shown; nil without its key.
    func certificate(of server: TLSLeg) -> ServerCertificate? {
        if let lastShown, server.hasShown(lastShown) { return lastShown }
        lastShown = ServerCertificate(tls_identity_of(handle, server.handle))
        return lastShown
    }

    /// The first certificate in a PEM text, with the others as its chain; nil without its key.
    func certificate(in text: String) -> ServerCertificate? {
        ServerCertificate(tls_identity_read(handle, text, text.utf8.count))
    }
}

extension Bytes {
    fileprivate init(_ output: tls_output) { self.init(start: output.start, count: output.count) }

    fileprivate var start: UnsafePointer<UInt8>? { baseAddress?.assumingMemoryBound(to: UInt8.self) }
}

extension Pipe {
    /// Writes plain text, through TLS if there is any.
    mutating func write(_ bytes: Bytes, to sink: Int32, through tls: TLSLeg?) -> Outcome {
        guard let tls else { return write(bytes, to: sink) }
        for start in stride(from: 0, to: bytes.count, by: TLSLeg.chunkBytes) {
            guard let record = tls.encrypt(Bytes(rebasing: bytes[start...].prefix(TLSLeg.chunkBytes))),
                write(record, to: sink) == .goOn
            else { return .broken }
        }
        return .goOn
    }
}
