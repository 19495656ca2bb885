import COpenSSL
internal import Platform

/// Helpers for deriving keys from byte arrays, and for passing byte arrays to OpenSSL.
extension [UInt8] {
    /// Derives `count` bytes of key material from these bytes, using HKDF. Each `purpose` gives a different
    /// result, which reveals neither the original bytes nor the result for another purpose.
    func derived(for purpose: String, count: Int = Int(PEER_TLS_KEY_BYTES)) -> [UInt8] {
        var derived = [UInt8](repeating: 0, count: count)
        guard psk_hkdf(self, self.count, purpose, &derived, count) == 1 else {
            fatalError("OpenSSL has no HKDF with SHA-256: its default provider is missing or disabled")
        }
        return derived
    }

    func withText<Result>(_ body: (peer_tls_text) -> Result) -> Result {
        withUnsafeBytes { body(peer_tls_text(start: $0.baseAddress, bytes: $0.count)) }
    }
}

/// Calls `fill` to write a key fingerprint into a buffer, and returns the fingerprint in hexadecimal. Returns
/// nil if `fill` reports that there is no fingerprint.
func fingerprint(by fill: (UnsafeMutablePointer<UInt8>) -> Int32) -> String? {
    var bytes = [UInt8](repeating: 0, count: Int(PEER_TLS_FINGERPRINT_BYTES))
    return fill(&bytes) == 1 ? bytes.hexadecimal : nil
}
