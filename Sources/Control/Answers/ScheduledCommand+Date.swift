internal import Platform
public import Supervision

extension ScheduledCommand {
    /// When it is due, as `status` writes its dates: `2026-11-21T02:00:00Z`.
    public var date: String { WallClock.iso8601((at, 0)).prefix(19) + "Z" }
}
