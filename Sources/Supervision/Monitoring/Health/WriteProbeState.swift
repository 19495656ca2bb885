import Consensus

/// The latest results of the write probe, a test write that the agent commits on the local primary every
/// second (protocol: Writable).
///
/// The primary is reported as writable only if it has a valid lease and the probe succeeds. A
/// stalled probe alone never causes a failover.
struct WriteProbeState: Hashable, Sendable {
    /// How long a successful probe stays valid, counted from its start. The value is one probe interval plus
    /// one probe timeout.
    static let validity = Duration.seconds(3)
    /// The `failure` of a probe that was too slow, but got no error from Postgres.
    static let timeout = "no answer in time"

    /// The start time of the latest successful probe, or nil if no probe has succeeded yet.
    private(set) var passed: Instant?
    /// The reason why the latest probe failed, or nil if it succeeded.
    private(set) var failure: String?
    var hasFailed: Bool { failure != nil }

    /// Records the result of one probe.
    ///
    /// - Parameter began: The start time of the probe if it succeeded, or nil if it failed.
    mutating func probed(began: Instant?, error: String?) {
        failure = began == nil ? error?.bounded ?? Self.timeout : nil
        if let began { passed = began }
    }
}
