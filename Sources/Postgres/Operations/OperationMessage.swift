internal import Platform
internal import Supervision

public enum OperationMessage: Hashable, Sendable {
    /// How far the operation is. The next progress message replaces this one.
    case progress(String)
    /// What the operation waits for before it begins its work.
    case waiting(String)
    /// How far a clone or a rewind is.
    case copied(TransferProgress)
    /// Something that the operation did and that is worth recording.
    case note(String)
}

/// How much of a data directory a clone or a rewind has transferred.
public struct TransferProgress: Hashable, Sendable, CustomStringConvertible {
    public var bytes: UInt64
    public var total: UInt64
    /// At the rate so far.
    var timeLeft: Duration?

    public var description: String { "\(bytes.byteSize) of \(total.byteSize) copied\(timeLeftText)" }
    var timeLeftText: String { timeLeft.map { ", about \($0.roughly) left" } ?? "" }
}

/// Estimates how long a transfer goes on.
struct TransferPace {
    private var first: (bytes: UInt64, at: Instant)?
    private var last: TransferProgress?

    /// The same amount gets the same answer, so that a standstill shows.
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
