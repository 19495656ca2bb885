internal import COpenSSL

/// Uses OpenSSL to validate the certificate and key files that Postgres is given, and to test the TLS
/// handshake of a running server.
public enum CertificateCheck {
    /// A reason why a certificate file or its key file is unusable.
    public enum Problem: Equatable, Sendable {
        case certificate(reason: String)
        case key
        /// The private key does not belong to the certificate.
        case mismatch
        /// The certificate is expired or not yet valid. Postgres loads such a certificate, but clients that
        /// verify it reject it.
        case outOfDate(String)
    }

    /// Loads a certificate and its key as a server would, and returns the problem, or nil if both are usable.
    /// Both arguments are file paths.
    ///
    /// - Parameter key: The path of the key file, or nil to check only the certificate. Pass nil for an
    ///   encrypted key, which only Postgres can decrypt.
    public static func problem(certificate: String, key: String?) -> Problem? {
        var reason = [CChar](repeating: 0, count: 256)
        let failure =
            if let key { certificate_check_files(certificate, key, &reason, reason.count) } else {
                certificate_check_files(certificate, nil, &reason, reason.count)
            }
        switch UInt32(bitPattern: failure) {
        case PEER_TLS_SOUND.rawValue: return nil
        case PEER_TLS_BAD_KEY.rawValue: return .key
        case PEER_TLS_OTHER_KEY.rawValue: return .mismatch
        case PEER_TLS_NOT_TRUSTED.rawValue: return .outOfDate(String(terminated: reason))
        default: return .certificate(reason: String(terminated: reason))
        }
    }

    /// Counts the certificates and revocation lists in the PEM text `text`. Returns nil if any part of the
    /// text is malformed.
    public static func contents(of text: String) -> (certificates: Int, revocationLists: Int)? {
        var (certificates, lists): (Int32, Int32) = (0, 0)
        let isSound = Array(text.utf8).withUnsafeBytes {
            certificate_count(peer_tls_text(start: $0.baseAddress, bytes: $0.count), &certificates, &lists)
        }
        return isSound == 1 ? (Int(certificates), Int(lists)) : nil
    }

    /// The result of a test TLS handshake with a Postgres server or a proxy.
    public enum TLSHandshakeResult: Equatable, Sendable {
        case done
        /// The server does not offer TLS.
        case declined
        /// A proxy refused the connection because it has no server to forward to. The value is the proxy's
        /// message.
        case refused(String)
        case silence
        case failed(String)
        case outOfDate(String)
    }

    /// Requests TLS from the Postgres server on `socket` and performs the handshake, without logging in. The
    /// socket must be connected and in blocking mode.
    public static func handshake(on socket: Int32) -> TLSHandshakeResult {
        var reason = [CChar](repeating: 0, count: 256)
        switch certificate_shake_hands(socket, &reason, reason.count) {
        case HANDSHAKE_DONE: return .done
        case HANDSHAKE_DECLINED: return .declined
        case HANDSHAKE_REFUSED: return .refused(String(terminated: reason))
        case HANDSHAKE_FAILED: return .failed(String(terminated: reason))
        case HANDSHAKE_OUT_OF_DATE: return .outOfDate(String(terminated: reason))
        default: return .silence
        }
    }

    /// Whether the Postgres server on `socket` has loaded the files at the paths `certificate` and
    /// `authorities`. A handshake checks that the server presents that certificate, and asks for a client
    /// certificate from exactly those authorities. The socket must be connected and in blocking mode.
    public static func isServed(on socket: Int32, certificate: String, authorities: String) -> Bool {
        certificate_is_served(socket, certificate, authorities) == 1
    }
}
