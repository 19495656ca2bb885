internal import CProxyTLS

/// Computes and compares HMAC-SHA-256 message authentication codes, using OpenSSL.
enum HMACSHA256 {
    static let length = Int(TLS_DIGEST_BYTES)
    static let library = "libssl.so.3"

    /// Returns the HMAC of `message` under `key`; nil if OpenSSL can't be loaded or fails.
    static func of(_ message: [UInt8], key: [UInt8]) -> [UInt8]? {
        var code = [UInt8](repeating: 0, count: length)
        return tls_load() && tls_hmac(key, key.count, message, message.count, &code) ? code : nil
    }

    /// Returns whether two codes are equal. The comparison takes constant time, so that its duration reveals
    /// nothing about the codes.
    static func matches(_ code: [UInt8], _ other: [UInt8]) -> Bool {
        code.count == length && other.count == length && tls_load() && tls_equal(code, other, length)
    }
}
