/// A wait that ends after a time without progress, for work that grows with the data. While nobody reports
/// progress it is a plain timeout.
public struct Wait {
    /// When the wait ends unless the work progresses. A query within the wait takes it as its deadline.
    public private(set) var deadline: Deadline
    private let timeout: Duration
    private var position: AnyHashable?

    /// Makes attempts, at least one, until one gives an outcome.
    ///
    /// - Returns: nil when the work has not progressed for `timeout`.
    public static func run<Outcome, Failure>(
        _ timeout: Duration, every interval: Duration, attempt: (inout Wait) throws(Failure) -> Outcome?
    ) throws(Failure) -> Outcome? {
        var wait = Wait(deadline: .after(timeout), timeout: timeout)
        while true {
            if let outcome = try attempt(&wait) { return outcome }
            if wait.deadline.isPast { return nil }
            Deadline.pause(interval)
        }
    }

    /// Begins the timeout anew.
    public mutating func progress() { deadline = .after(timeout) }

    /// Any other position than the last known one is progress. Nil means that it is not known now.
    public mutating func progress(to position: (some Hashable)?) {
        guard let new = position.map({ AnyHashable($0) }), new != self.position else { return }
        self.position = new
        progress()
    }
}
