import COpenSSL

/// A TLS session over one non-blocking socket.
///
/// The caller keeps ownership of the socket, and MUST NOT use the channel after closing the socket.
final class TLSChannel {
    /// The status after a TLS operation: finished, waiting for the socket, closed or failed.
    enum OperationStatus: Equatable {
        case done
        case wantsRead
        case wantsWrite
        /// The peer closed the connection.
        case closed
        case failed(Failure)
    }

    /// The result of a read or write: the number of bytes transferred, or the reason why none were.
    enum TransferResult: Equatable {
        case bytes(Int)
        case stopped(OperationStatus)
    }

    enum Failure: Equatable {
        /// A system call on the socket failed with this errno value.
        case socket(Int32)
        /// The peer offered an old cluster secret that a rotation has replaced.
        case retiredSecret
        /// The peer rejected this node's secret or certificate. The string is OpenSSL's error message.
        case refusedUs(String)
        case refused(RefusalReason)
    }

    private let context: TLSContext
    private let pointer: OpaquePointer

    /// Creates a TLS session on `socket`. `dials` is true for the side that opened the connection. Returns
    /// nil if memory is exhausted.
    init?(context: TLSContext, socket: Int32, dials: Bool) {
        guard let pointer = peer_tls_channel_new(context.pointer, socket, dials ? 1 : 0) else { return nil }
        self.context = context
        self.pointer = pointer
    }

    deinit { peer_tls_channel_free(pointer) }

    /// Continues the TLS handshake as far as possible without blocking. The result `.done` means that the
    /// peer has authenticated.
    func handshake() -> OperationStatus { step(peer_tls_handshake(pointer)) }

    /// Returns whether the peer's credentials allow it to use the node name `name`. A certificate must be
    /// issued for that name. The cluster secret is not tied to a name, so it allows any name.
    func proves(_ name: String) -> Bool { peer_tls_may_be(pointer, name) == 1 }

    /// The fingerprint of the public key in the peer's certificate, or nil if the peer authenticated with the
    /// cluster secret.
    var keyFingerprint: String? { fingerprint { peer_tls_peer_fingerprint(pointer, $0) } }

    /// The cluster secret that the completed handshake used, or nil if the handshake used certificates.
    var secret: ClusterSecret? {
        let place = Int(peer_tls_key_used(pointer))
        return context.secrets.indices.contains(place) ? context.secrets[place] : nil
    }

    func read(into buffer: UnsafeMutableRawBufferPointer) -> TransferResult {
        transfer(peer_tls_read(pointer, buffer.baseAddress, Int32(clamping: buffer.count)))
    }

    /// Encrypts and writes as many of `bytes` as possible without blocking. After `.wantsRead` or
    /// `.wantsWrite`, the next write MUST begin with the same bytes, as OpenSSL requires.
    func write(_ bytes: ArraySlice<UInt8>) -> TransferResult {
        bytes.withUnsafeBufferPointer { buffer in
            transfer(peer_tls_write(pointer, buffer.baseAddress, Int32(clamping: buffer.count)))
        }
    }

    /// Sends the TLS close_notify alert, if that is possible without blocking.
    func sendCloseNotify() { peer_tls_close(pointer) }

    private func transfer(_ result: Int32) -> TransferResult {
        result > 0 ? .bytes(Int(result)) : .stopped(step(result))
    }

    private func step(_ result: Int32) -> OperationStatus {
        switch result {
        case PEER_TLS_DONE.rawValue: .done
        case PEER_TLS_WANT_READ.rawValue: .wantsRead
        case PEER_TLS_WANT_WRITE.rawValue: .wantsWrite
        case PEER_TLS_CLOSED.rawValue: .closed
        case PEER_TLS_LOST.rawValue: .failed(.socket(peer_tls_errno(pointer)))
        default: .failed(failure)
        }
    }

    private var failure: Failure {
        let reason = String(cString: peer_tls_reason(pointer))
        return switch UInt32(bitPattern: peer_tls_failure(pointer)) {
        case PEER_TLS_NO_SECRET.rawValue: .refused(.noSecret)
        case PEER_TLS_OTHER_SECRET.rawValue: .refused(.otherSecret)
        case PEER_TLS_RETIRED_SECRET.rawValue: .retiredSecret
        case PEER_TLS_RETIRED_OURS.rawValue: .refused(.ownSecretRetired)
        case PEER_TLS_REFUSED_US.rawValue: .refusedUs(reason)
        case PEER_TLS_NO_CERTIFICATE.rawValue: .refused(.noCertificate)
        case PEER_TLS_OTHER_CERTIFICATE.rawValue: .refused(.otherCertificate(reason))
        default: .refused(.malformed("\(reason) (TLS)"))
        }
    }
}
