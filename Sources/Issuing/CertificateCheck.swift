internal import COpenSSL

/// What OpenSSL makes of the files that Postgres is given.
public enum CertificateCheck {
    public enum Problem: Equatable, Sendable {
        case certificate(reason: String)
        case key
        /// The key belongs to another certificate.
        case mismatch
        /// Postgres loads such a certificate, and clients that verify it refuse it.
        case outOfDate(String)
    }

    /// - Parameter key: nil for a key that only Postgres can unlock.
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

    /// Counts what a text of PEM form holds; nil when a part of it is damaged.
    public static func contents(of text: String) -> (certificates: Int, revocationLists: Int)? {
        var (certificates, lists): (Int32, Int32) = (0, 0)
        let isSound = Array(text.utf8).withUnsafeBytes {
            certificate_count(peer_tls_text(start: $0.baseAddress, bytes: $0.count), &certificates, &lists)
        }
        return isSound == 1 ? (Int(certificates), Int(lists)) : nil
    }

    public enum Handshake: Equatable, Sendable {
        case done
        /// The server offers no TLS.
        case declined
        /// A proxy has no server for the connection, and says why.
        case refused(String)
        case silence
        case failed(String)
        case outOfDate(String)
    }

    /// Asks the Postgres behind a connected, blocking socket for TLS, and leaves before a login.
    public static func handshake(on socket: Int32) -> Handshake {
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

    /// Whether the Postgres behind a connected, blocking socket has loaded both files.
    public static func isServed(on socket: Int32, certificate: String, authorities: String) -> Bool {
        certificate_is_served(socket, certificate, authorities) == 1
    }
}
