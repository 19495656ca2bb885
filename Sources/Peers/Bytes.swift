import COpenSSL
internal import Platform

/// What is done with bytes on their way to and from OpenSSL.
extension [UInt8] {
    /// HKDF: each purpose gets bytes of its own, from which neither these nor another purpose's follow.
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

/// The fingerprint that `fill` writes, in hexadecimal; nil when it has none.
func fingerprint(by fill: (UnsafeMutablePointer<UInt8>) -> Int32) -> String? {
    var bytes = [UInt8](repeating: 0, count: Int(PEER_TLS_FINGERPRINT_BYTES))
    return fill(&bytes) == 1 ? bytes.hexadecimal : nil
}
