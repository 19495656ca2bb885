/// A polling loop whose timeout restarts whenever the awaited work makes progress. It is meant for work whose
/// duration depends on the amount of data. If no progress is ever reported, the timeout is an ordinary fixed
/// timeout.
public struct ProgressTimeout {
    /// The time at which the wait fails unless more progress is reported. An attempt that runs a query uses
    /// this time as the query's deadline.
    public private(set) var deadline: Deadline
    private let timeout: Duration
    private var position: AnyHashable?

    /// Calls `attempt` repeatedly, and at least once, until it returns a value.
    ///
    /// - Returns: The value from `attempt`, or nil if the work made no progress for `timeout`.
    public static func run<Outcome, Failure>(
        _ timeout: Duration, every interval: Duration,
        attempt: (inout ProgressTimeout) throws(Failure) -> Outcome?
    ) throws(Failure) -> Outcome? {
        var wait = ProgressTimeout(deadline: .after(timeout), timeout: timeout)
        while true {
            if let outcome = try attempt(&wait) { return outcome }
            if wait.deadline.isPast { return nil }
            Deadline.pause(interval)
        }
    }

    /// Reports that the work has made progress, which restarts the timeout.
    public mutating func progress() { deadline = .after(timeout) }

    /// Restarts the timeout if `position` differs from the last reported position. Pass nil if the current
    /// position is unknown, which does not count as progress.
    public mutating func progress(to position: (some Hashable)?) {
        guard let new = position.map({ AnyHashable($0) }), new != self.position else { return }
        self.position = new
        progress()
    }
}
