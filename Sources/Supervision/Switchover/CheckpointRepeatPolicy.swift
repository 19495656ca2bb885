import Consensus

/// Decides how many checkpoints to run before a switchover, while clients still write.
///
/// Each checkpoint writes the pages that changed during the previous one, so the checkpoints normally get
/// shorter. Clients must wait for the shutdown checkpoint, which then has only the changes since the last of
/// them to write.
public struct CheckpointRepeatPolicy: Sendable {
    /// The checkpoint duration at or below which no further checkpoint is run, because another would gain
    /// almost nothing.
    private static let short = Duration.seconds(1)
    /// The longest acceptable duration of the shutdown checkpoint. A longer shutdown blocks clients for more
    /// time than a failover without a clean shutdown would.
    static let longestAcceptableShutdown = Duration.seconds(2)

    /// The duration of the shortest checkpoint so far, or nil before the first has finished. The shutdown
    /// checkpoint is expected to take no longer than this.
    public private(set) var shortest: Duration?
    public private(set) var isAnotherDue = true

    public init() {}

    /// Whether a checkpoint has finished within `longestAcceptableShutdown`, which shows that the disk keeps
    /// up with the clients' writes.
    public var hasBecomeShort: Bool { shortest.map { $0 <= Self.longestAcceptableShutdown } ?? false }

    /// Records a checkpoint that took `time`. Another checkpoint is due if this one took longer than `short`,
    /// and was either the first or more than a quarter shorter than the shortest so far.
    public mutating func ended(after time: Duration) {
        isAnotherDue = time > Self.short && shortest.map { time < $0.scaled(by: 0.75) } != false
        shortest = min(time, shortest ?? time)
    }
}
