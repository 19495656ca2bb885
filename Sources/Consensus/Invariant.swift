/// Terminates the process with the message `why` if a condition that safety depends on is false.
///
/// Swift's `precondition` loses its message under `-O` and its check under `-Ounchecked`, whereas this
/// function keeps both. A crash of the agent is safe, because the separate guard process stops the primary
/// when the agent no longer renews its deadline.
@inlinable
public func invariant(
    _ holds: @autoclosure () -> Bool, _ why: @autoclosure () -> String,
    file: StaticString = #fileID, line: UInt = #line
) {
    if !holds() {
        fatalError(
            "internal error (please report it): \(why())", file: file, line: line)
    }
}
