import COpenSSL

/// TLS over one socket that never blocks.
///
/// The socket stays the caller's, and MUST be closed after the channel is gone.
final class TLSChannel {
    enum Step: Equatable {
        case done
        case wantsRead
        case wantsWrite
        /// The other side ended the connection.
        case closed
        case failed(Failure)
    }

    enum Transfer: Equatable {
        case bytes(Int)
        case stopped(Step)
    }

    enum Failure: Equatable {
        /// The socket failed; the number is an errno.
        case socket(Int32)
        /// The other side offers a secret that a rotation has replaced.
        case retiredSecret
        /// The other side does not accept our proof; OpenSSL's words for it.
        case refusedUs(String)
        case refused(RefusalReason)
    }

    private let context: TLSContext
    private let pointer: OpaquePointer

    /// nil when memory is out.
    init?(context: TLSContext, socket: Int32, dials: Bool) {
        guard let pointer = peer_tls_channel_new(context.pointer, socket, dials ? 1 : 0) else { return nil }
        self.context = context
        self.pointer = pointer
    }

    deinit { peer_tls_channel_free(pointer) }

    /// One step; `.done` means that the other side has proven itself.
    func handshake() -> Step { step(peer_tls_handshake(pointer)) }

    /// Whether what the other side has proven lets it bear this name. A secret proves no name, so with it
    /// any.
    func proves(_ name: String) -> Bool { peer_tls_may_be(pointer, name) == 1 }

    /// Of the other side's certificate; nil when it proved itself by the secret.
    var keyFingerprint: String? { fingerprint { peer_tls_peer_fingerprint(pointer, $0) } }

    /// The secret that the finished handshake used; nil when it used certificates.
    var secret: ClusterSecret? {
        let place = Int(peer_tls_key_used(pointer))
        return context.secrets.indices.contains(place) ? context.secrets[place] : nil
    }

    func read(into buffer: UnsafeMutableRawBufferPointer) -> Transfer {
        transfer(peer_tls_read(pointer, buffer.baseAddress, Int32(clamping: buffer.count)))
    }

    /// After `.wantsRead` or `.wantsWrite` the next write MUST begin with the same bytes.
    func write(_ bytes: ArraySlice<UInt8>) -> Transfer {
        bytes.withUnsafeBufferPointer { buffer in
            transfer(peer_tls_write(pointer, buffer.baseAddress, Int32(clamping: buffer.count)))
        }
    }

    /// Says goodbye if the socket takes it at once.
    func sayGoodbye() { peer_tls_close(pointer) }

    private func transfer(_ result: Int32) -> Transfer {
        result > 0 ? .bytes(Int(result)) : .stopped(step(result))
    }

    private func step(_ result: Int32) -> Step {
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
