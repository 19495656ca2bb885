internal import COpenSSL

/// Reads the expiry time of certificates that other programs use, so that `matriarch doctor` can check them.
public enum CertificateExpiry {
    /// Returns the expiry time of the first certificate in a PEM text, in seconds since 1970. Returns nil if
    /// the text contains no certificate.
    public static func end(of text: [UInt8]) -> Int64? {
        let end = text.withUnsafeBytes { pem_certificate_end($0.baseAddress, $0.count) }
        return end < 0 ? nil : end
    }
}
