internal import Glibc
internal import Platform

/// HMAC-SHA-256, computed by OpenSSL.
///
/// The library is loaded at its first use, so a proxy whose cluster has no address rules never maps it.
enum MessageCode {
    static let length = 32
    static let library = "libcrypto.so.3"

    private typealias Digest = @convention(c) () -> UnsafeRawPointer?
    private typealias HMAC =
        @convention(c) (
            UnsafeRawPointer?, UnsafeRawPointer?, Int32, UnsafeRawPointer?, Int, UnsafeMutableRawPointer?,
            UnsafeMutablePointer<UInt32>?
        ) -> UnsafeRawPointer?
    private typealias Compare = @convention(c) (UnsafeRawPointer?, UnsafeRawPointer?, Int) -> Int32

    private static let calls: (digest: Digest, hmac: HMAC, compare: Compare)? = {
        guard let handle = dlopen(library, RTLD_NOW), let digest = dlsym(handle, "EVP_sha256"),
            let hmac = dlsym(handle, "HMAC"), let compare = dlsym(handle, "CRYPTO_memcmp")
        else { return nil }
        return (
            unsafeBitCast(digest, to: Digest.self), unsafeBitCast(hmac, to: HMAC.self),
            unsafeBitCast(compare, to: Compare.self)
        )
    }()

    /// - Returns: nil when OpenSSL can't be loaded, or fails.
    static func of(_ message: [UInt8], key: [UInt8]) -> [UInt8]? {
        guard let calls else { return nil }
        var code = [UInt8](repeating: 0, count: length)
        let result = calls.hmac(calls.digest(), key, Int32(key.count), message, message.count, &code, nil)
        return result == nil ? nil : code
    }

    /// Compares in constant time.
    static func matches(_ code: [UInt8], _ other: [UInt8]) -> Bool {
        code.count == length && other.count == length && calls?.compare(code, other, length) == 0
    }
}
