public import Platform

/// Has the proxies take their sessions from a primary that hands over (docs/internals/sessions.md: A move).
///
/// Each call waits, for a bounded time, and must not run on the control thread.
public protocol SessionMover: Sendable {
    /// The last statement of a session that must stay until no other can notify it.
    var listenerMark: String { get }
    /// The proxies read their idle sessions, so that clients need not wait for that later.
    func prepare(until deadline: Deadline)
    /// Returns when the proxies hold all their sessions between transactions, or at the deadline.
    func hold(until deadline: Deadline)
    /// No client commits any more.
    func seal()
}
