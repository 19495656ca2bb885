internal import Platform
internal import Supervision

/// A message that a running operation on Postgres, such as a clone or a promotion, sends to the agent for the
/// operator to see.
public enum OperationMessage: Hashable, Sendable {
    /// A description of the operation's progress. The next progress message replaces this one.
    case progress(String)
    /// A description of what the operation is waiting for before it can begin its work.
    case waiting(String)
    /// The amount of data that a clone or a rewind has copied so far.
    case copied(TransferProgress)
    /// A description of something that the operation did and that is worth recording.
    case note(String)
}

/// How much of a data directory a clone or a rewind has transferred.
public struct TransferProgress: Hashable, Sendable, CustomStringConvertible {
    public var bytes: UInt64
    public var total: UInt64
    /// The estimated time until the transfer is complete, at the average rate so far. It is nil if there is
    /// no estimate.
    var timeLeft: Duration?

    public var description: String { "\(bytes.byteSize) of \(total.byteSize) copied\(timeLeftText)" }
    var timeLeftText: String { timeLeft.map { ", about \($0.roughly) left" } ?? "" }
}

/// Estimates the remaining time of a transfer from its average rate.
struct TransferTimeEstimator {
    private var first: (bytes: UInt64, at: Instant)?
    private var last: TransferProgress?

    /// Returns `progress` with an estimate of the remaining time. If the byte count has not changed, the
    /// previous result is returned again, so that a stalled transfer is recognizable by its unchanged
    /// progress.
    mutating func timing(_ progress: TransferProgress, at now: Instant = BootClock.now()) -> TransferProgress
    {
        if let last, last.bytes == progress.bytes { return last }
        var timed = progress
        if let first, progress.bytes > first.bytes, progress.total > progress.bytes {
            timed.timeLeft =
                (now - first.at)
                * (Double(progress.total - progress.bytes) / Double(progress.bytes - first.bytes))
        }
        (first, last) = (first ?? (progress.bytes, now), timed)
        return timed
    }
}
