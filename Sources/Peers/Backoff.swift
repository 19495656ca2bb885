/// Computes retry delays with exponential backoff: the delay doubles after each failure, up to a limit.
/// Random jitter keeps nodes that failed at the same moment from retrying at the same moment.
struct Backoff: Equatable {
    let first: Duration
    let limit: Duration
    private var failures = 0

    init(first: Duration, limit: Duration) {
        self.first = first
        self.limit = limit
    }

    /// Records a failure, and returns the delay before the next attempt. The delay is a random value between
    /// 50% and 100% of the current backoff time.
    mutating func next(using random: inout some RandomNumberGenerator) -> Duration {
        // Cap the exponent at 16, so that the multiplication cannot overflow. 2^16 times `first` already
        // exceeds every `limit` in use.
        let full = min(first * (1 << min(failures, 16)), limit)
        failures += 1
        return full * Double.random(in: 0.5...1, using: &random)
    }

    mutating func reset() { failures = 0 }
}
