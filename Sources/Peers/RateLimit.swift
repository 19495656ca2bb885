import Consensus

/// A fixed-window rate limiter, which counts events in consecutive windows of time.
struct RateLimit {
    private let window: Duration
    private var began: Instant?
    private var count = 0

    init(window: Duration = .seconds(1)) { self.window = window }

    /// Counts one event, and returns whether the number of events in the current window is still within
    /// `limit`.
    mutating func admits(_ limit: Int, at now: Instant) -> Bool {
        if began.map({ now - $0 >= window }) ?? true {
            began = now
            count = 0
        }
        count += 1
        return count <= limit
    }
}
