/// Rate-limits a warning that could occur a thousand times a second. The warning is logged at most once in
/// ten seconds, together with the number of occurrences that were suppressed.
public struct ThrottledWarning: Sendable {
    private static let interval = Duration.seconds(10)
    private var quietUntil = Deadline.distantPast
    private var heldBack = 0

    public init() {}

    public mutating func log(_ text: String, _ fields: Log.Fields = []) {
        if let more = admit(at: BootClock.now()) { Log.warning(text, fields + more) }
    }

    /// Decides whether the warning may be logged at time `now`.
    ///
    /// - Returns: The extra log fields to add to the warning, or nil if the warning is suppressed.
    mutating func admit(at now: Instant) -> Log.Fields? {
        if now < quietUntil {
            heldBack += 1
            return nil
        }
        defer { (quietUntil, heldBack) = (now + Self.interval, 0) }
        return heldBack > 0 ? [("held_back", "\(heldBack)")] : []
    }
}
