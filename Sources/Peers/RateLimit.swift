import Consensus

/// Counts what happens within one stretch of time after the other.
struct RateLimit {
    private let window: Duration
    private var began: Instant?
    private var count = 0

    init(window: Duration = .seconds(1)) { self.window = window }

    /// Whether one more may happen in this stretch.
    mutating func admits(_ limit: Int, at now: Instant) -> Bool {
        if began.map({ now - $0 >= window }) ?? true {
            began = now
            count = 0
        }
        count += 1
        return count <= limit
    }
}
