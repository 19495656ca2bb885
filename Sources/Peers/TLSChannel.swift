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

    struct Failure: Error, Equatable, CustomStringConvertible {
        enum Kind: Equatable {
            /// The socket failed; the number is an errno.
            case socket(Int32)
            case notTLS
            /// Sound TLS, but the other side offers no shared secret at all.
            case noSecret
            case otherSecret
            /// The other side offers a secret that a rotation has replaced.
            case retiredSecret
            /// The other side says that of ours.
            case retiredOurs
            /// Neither our secret nor a certificate.
            case noCertificate
            /// One that is not good enough; the reason says why.
            case otherCertificate
            /// The other side does not accept our proof.
            case refusedUs
        }

        var kind: Kind
        /// OpenSSL's own words, for the log.
        var reason: String

        var description: String { reason }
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
        case PEER_TLS_DONE.rawSigned: .done
        case PEER_TLS_WANT_READ.rawSigned: .wantsRead
        case PEER_TLS_WANT_WRITE.rawSigned: .wantsWrite
        case PEER_TLS_CLOSED.rawSigned: .closed
        case PEER_TLS_LOST.rawSigned:
            .failed(Failure(kind: .socket(peer_tls_errno(pointer)), reason: "the socket failed"))
        default: .failed(Failure(kind: failureKind, reason: String(cString: peer_tls_reason(pointer))))
        }
    }

    private var failureKind: Failure.Kind {
        switch UInt32(bitPattern: peer_tls_failure(pointer)) {
        case PEER_TLS_NO_SECRET.rawValue: .noSecret
        case PEER_TLS_OTHER_SECRET.rawValue: .otherSecret
        case PEER_TLS_RETIRED_SECRET.rawValue: .retiredSecret
        case PEER_TLS_RETIRED_OURS.rawValue: .retiredOurs
        case PEER_TLS_REFUSED_US.rawValue: .refusedUs
        case PEER_TLS_NO_CERTIFICATE.rawValue: .noCertificate
        case PEER_TLS_OTHER_CERTIFICATE.rawValue: .otherCertificate
        default: .notTLS
        }
    }
}

extension peer_tls_result {
    fileprivate var rawSigned: Int32 { rawValue }
}
