import Consensus

/// Whether the write probe of the local open primary commits (protocol: Writable).
///
/// No rule reads this. It is what `writable` requires in addition to the lease.
struct WriteCheck: Hashable, Sendable {
    /// A probe that passed counts for this long after it began: one probe interval plus one probe timeout.
    static let validity = Duration.seconds(3)

    /// When the newest probe that passed had begun.
    private(set) var passed: Instant?
    /// Why the newest probe failed; nil when it passed.
    private(set) var failure: String?
    var hasFailed: Bool { failure != nil }

    /// - Parameter began: nil when the probe failed.
    mutating func probed(began: Instant?, error: String?) {
        failure = began == nil ? error?.bounded ?? "no answer in time" : nil
        if let began { passed = began }
    }
}
