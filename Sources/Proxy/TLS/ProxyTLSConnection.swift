internal import CProxyTLS

/// The proxy's end of a TLS connection with a client or a server. It encrypts and decrypts bytes in memory,
/// and does no I/O itself. Only one thread may use it at a time.
final class ProxyTLSConnection: @unchecked Sendable {
    /// The output buffers that all TLS connections of one thread share. Each call that encrypts or decrypts
    /// overwrites the previous results.
    final class OutputBuffers {
        fileprivate let plain = UnsafeMutablePointer<UInt8>.allocate(capacity: Int(TLS_ROOM_BYTES))
        fileprivate let cipher = UnsafeMutablePointer<UInt8>.allocate(capacity: Int(TLS_ROOM_BYTES))

        deinit {
            plain.deallocate()
            cipher.deallocate()
        }
    }

    /// The result of one call of `decrypt`. Its bytes point into the shared buffers, and are valid only until
    /// the next call.
    struct DecryptionResult {
        let plain: Bytes
        /// The bytes that must be sent back to the peer: a part of the handshake, or an alert.
        let answer: Bytes
        let isClosed: Bool
        let hasFailed: Bool
    }

    static let chunkBytes = Int(TLS_CHUNK_BYTES)

    let handle: OpaquePointer
    /// The output buffers of the worker that currently owns this connection.
    var room: OutputBuffers
    /// Whether the `HandshakeThread` is using this connection, so that the worker must not use it.
    var isUsedByHandshakeThread = false

    /// Creates the proxy's end of a TLS connection to a server. Returns nil if OpenSSL fails.
    convenience init?(in room: OutputBuffers) { self.init(tls_load() ? tls_connect() : nil, room) }

    /// Creates the proxy's end of a TLS connection from a client, to which it presents `certificate`. Returns
    /// nil if OpenSSL fails.
    convenience init?(showing certificate: ServerCertificate, allowsOlderTLS: Bool, in room: OutputBuffers) {
        self.init(tls_accept(certificate.handle, allowsOlderTLS), room)
    }

    private init?(_ handle: OpaquePointer?, _ room: OutputBuffers) {
        guard let handle else { return nil }
        (self.handle, self.room) = (handle, room)
    }

    deinit { tls_free(handle) }

    var isEstablished: Bool { tls_is_established(handle) }
    /// Whether the client has selected the protocol "postgresql" by ALPN.
    var hasAgreedOnProtocol: Bool { tls_has_protocol(handle) }

    /// Returns whether the server of this connection has presented `certificate`, and has proved that it has
    /// the private key.
    func hasShown(_ certificate: ServerCertificate) -> Bool { tls_identity_is_of(certificate.handle, handle) }

    /// Makes later connections to servers offer the key exchange group of this completed handshake first,
    /// which saves them a round trip.
    func rememberGroup() { tls_remember_group(handle) }

    /// The SCRAM channel binding data (`tls-server-end-point`) of the server's certificate.
    var binding: [UInt8] {
        var binding = [UInt8](repeating: 0, count: Int(TLS_BINDING_BYTES))
        let count = tls_binding(handle, &binding)
        return Array(binding[..<count])
    }

    /// Processes bytes that were received from the peer, which may be a part of the handshake or encrypted
    /// data.
    ///
    /// - Parameter bytes: at most `chunkBytes` bytes. The same limit applies to `encrypt`.
    func decrypt(_ bytes: Bytes) -> DecryptionResult { decrypt(bytes, in: room) }

    func decrypt(_ bytes: Bytes, in room: OutputBuffers) -> DecryptionResult {
        var (plain, answer) = (
            tls_output(start: room.plain, count: 0), tls_output(start: room.cipher, count: 0)
        )
        let outcome = tls_decrypt(handle, bytes.start, bytes.count, &plain, &answer)
        return DecryptionResult(
            plain: Bytes(plain), answer: Bytes(answer), isClosed: outcome == TLS_CLOSED,
            hasFailed: outcome == TLS_FAILED)
    }

    func encrypt(_ bytes: Bytes) -> Bytes? {
        var output = tls_output(start: room.cipher, count: 0)
        return tls_encrypt(handle, bytes.start, bytes.count, &output) ? Bytes(output) : nil
    }

    /// Returns the `close_notify` alert, which the caller sends to shut the TLS connection down cleanly.
    func close() -> Bytes {
        var output = tls_output(start: room.cipher, count: 0)
        tls_close(handle, &output)
        return Bytes(output)
    }
}

/// A server's certificate with its chain and its private key, which the proxy can present to clients.
///
/// `@unchecked Sendable`: the object never changes, and OpenSSL lets several threads create connections from
/// it.
final class ServerCertificate: @unchecked Sendable {
    fileprivate let handle: OpaquePointer
    /// The SCRAM channel binding data (`tls-server-end-point`) of this certificate.
    let binding: [UInt8]

    fileprivate init?(_ handle: OpaquePointer?) {
        guard let handle else { return nil }
        var binding = [UInt8](repeating: 0, count: Int(TLS_BINDING_BYTES))
        let count = tls_identity_binding(handle, &binding)
        (self.handle, self.binding) = (handle, Array(binding[..<count]))
    }

    deinit { tls_identity_free(handle) }
}

/// The private keys that the cluster's Postgres servers may use for TLS. With them the proxy can present a
/// server's certificate to clients.
final class ServerKeys {
    private let handle: OpaquePointer
    private var lastShown: ServerCertificate?

    /// Loads the private keys in `text`, which is in PEM format. Returns nil if OpenSSL can't be loaded.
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

    func know(_ server: ProxyTLSConnection) -> Bool { tls_keys_know(handle, server.handle) }

    /// Returns the certificate that `server` has presented; nil if its private key is not among these keys.
    func certificate(of server: ProxyTLSConnection) -> ServerCertificate? {
        if let lastShown, server.hasShown(lastShown) { return lastShown }
        lastShown = ServerCertificate(tls_identity_of(handle, server.handle))
        return lastShown
    }

    /// Returns the first certificate in a PEM text, with the remaining certificates as its chain; nil if its
    /// private key is not among these keys.
    func certificate(in text: String) -> ServerCertificate? {
        ServerCertificate(tls_identity_read(handle, text, text.utf8.count))
    }
}

extension Bytes {
    fileprivate init(_ output: tls_output) { self.init(start: output.start, count: output.count) }

    fileprivate var start: UnsafePointer<UInt8>? { baseAddress?.assumingMemoryBound(to: UInt8.self) }
}

extension RelayBuffer {
    /// Writes the bytes to `sink`. They are encrypted first if `tls` is not nil.
    mutating func write(_ bytes: Bytes, to sink: Int32, through tls: ProxyTLSConnection?) -> Outcome {
        guard let tls else { return write(bytes, to: sink) }
        for start in stride(from: 0, to: bytes.count, by: ProxyTLSConnection.chunkBytes) {
            guard
                let record = tls.encrypt(
                    Bytes(rebasing: bytes[start...].prefix(ProxyTLSConnection.chunkBytes))),
                write(record, to: sink) == .goOn
            else { return .broken }
        }
        return .goOn
    }
}
