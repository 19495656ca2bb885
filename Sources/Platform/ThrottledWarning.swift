/// A warning that may come up a thousand times a second: says it once in ten seconds, with the count of those
/// held back.
public struct ThrottledWarning: Sendable {
    private static let interval = Duration.seconds(10)
    private var quietUntil = Deadline.distantPast
    private var heldBack = 0

    public init() {}

    public mutating func log(_ text: String, _ fields: Log.Fields = []) {
        if let more = admit(at: BootClock.now()) { Log.warning(text, fields + more) }
    }

    /// - Returns: what is to be said with it; nil when it is held back.
    mutating func admit(at now: Instant) -> Log.Fields? {
        if now < quietUntil {
            heldBack += 1
            return nil
        }
        defer { (quietUntil, heldBack) = (now + Self.interval, 0) }
        return heldBack > 0 ? [("held_back", "\(heldBack)")] : []
    }
}
