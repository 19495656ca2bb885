internal import Platform

extension Deadline {
    /// Tests a condition until it holds, at least once.
    ///
    /// - Returns: false when the timeout expired first.
    @discardableResult
    static func poll(for timeout: Duration, every interval: Duration, until holds: () throws -> Bool) rethrows
        -> Bool
    {
        let deadline = after(timeout)
        while try !holds() {
            if isPast(deadline) { return false }
            pause(interval)
        }
        return true
    }
}
