internal import Platform

/// The operator's server keys that were replaced on this node a short time ago.
///
/// Postgres presents its old certificate until it is reloaded, and the primary may get its new files later
/// than this node. The proxy needs the old key in that time, or it would have to pass new sessions' TLS
/// through. The keys are remembered only in memory.
public struct ReplacedServerKeys: Sendable {
    /// The proxy trusts a server for having a known key, so a replaced key must not stay known for ever.
    static let lifetime: Duration = .seconds(3600)
    /// The proxy loads at most eight keys, and the keys in use can take six of those places.
    static let limit: Int = 2

    private var current: String?
    private var replaced: [(key: String, until: Deadline)] = []

    public init() {}

    /// Notes what the operator's key file contains now, and returns the replaced keys in PEM form.
    ///
    /// - Parameter keyFile: the file's text; empty if the operator has no key or the file is unreadable.
    mutating func update(keyFile: String, at now: Instant) -> String {
        let block: Substring? = keyFile.firstMatch(
            of: #/(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?-----END [A-Z ]*PRIVATE KEY-----/#)?.output
        let key: String? = block.map { $0 + "\n" }
        if let current, current != key { replaced.append((current, now + Self.lifetime)) }
        current = key
        replaced = replaced.filter { $0.key != key && now < $0.until }.suffix(Self.limit)
        return replaced.map(\.key).joined()
    }
}
