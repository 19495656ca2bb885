internal import Platform
public import Supervision

/// Formats the time of a scheduled switchover or restart for output.
extension ScheduledCommand {
    /// The time at which the command is due, in the date format of `matriarch status`:
    /// `2026-11-21T02:00:00Z`.
    public var date: String { WallClock.iso8601((at, 0)).prefix(19) + "Z" }
}
