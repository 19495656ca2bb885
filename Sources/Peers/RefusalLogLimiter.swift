import Consensus

/// Rate-limits the reporting of refused peer connections to one report per address and reason in each
/// interval. Without the limit, a misconfigured node that retries twice a second would fill the log and the
/// event history, and hide other entries.
struct RefusalLogLimiter {
    private struct Entry: Hashable {
        var address: String
        var kind: Int
    }

    /// The maximum number of address and reason pairs that are remembered. At the limit, the oldest pair is
    /// forgotten, and may then be logged again early.
    static let maxEntries = 256
    /// The maximum number of refusals that are reported in one interval, for all addresses together. It keeps
    /// refusals from many addresses from pushing all other events out of the node's event history.
    static let maxPerInterval = 30

    let interval: Duration
    private var all: RateLimit
    private var lastLogged: [Entry: Instant] = [:]
    /// The number of refusals that were suppressed since the last reported refusal.
    private(set) var heldBack: UInt64 = 0

    init(interval: Duration) {
        self.interval = interval
        all = RateLimit(window: interval)
    }

    /// Decides whether a refusal should be reported. Returns nil to suppress the refusal, or else the number
    /// of refusals that were suppressed since the last report.
    mutating func admits(_ reason: RefusalReason, from address: String, at now: Instant) -> UInt64? {
        let entry = Entry(address: address, kind: reason.kind)
        if let last = lastLogged[entry], now - last < interval {
            heldBack += 1
            return nil
        }
        guard all.admits(RefusalLogLimiter.maxPerInterval, at: now) else {
            heldBack += 1
            return nil
        }
        if lastLogged.count >= RefusalLogLimiter.maxEntries,
            let oldest = lastLogged.min(by: { $0.value < $1.value })
        {
            lastLogged[oldest.key] = nil
        }
        lastLogged[entry] = now
        defer { heldBack = 0 }
        return heldBack
    }
}
