import Consensus

/// How many checkpoints a switchover runs while clients write. Each writes what changed during the one
/// before, and the shutdown checkpoint, for which clients wait, what changed during the last.
public struct CheckpointRounds: Sendable {
    /// After a checkpoint this short, another one would gain next to nothing.
    private static let short = Duration.seconds(1)
    /// A shutdown that takes longer costs clients more than a failover without it.
    static let bearable = Duration.seconds(2)

    /// The shutdown checkpoint is expected to take no longer.
    public private(set) var shortest: Duration?
    public private(set) var isAnotherDue = true

    public init() {}

    /// Whether the disk keeps up with the clients.
    public var hasBecomeShort: Bool { shortest.map { $0 <= Self.bearable } ?? false }

    public mutating func ended(after time: Duration) {
        isAnotherDue = time > Self.short && shortest.map { time < $0.scaled(by: 0.75) } != false
        shortest = min(time, shortest ?? time)
    }
}
