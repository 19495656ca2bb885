import Consensus

/// How full a file system is.
public struct DiskUse: Hashable, Codable, Sendable {
    /// A directory of Postgres on it.
    public var path: String
    public var usedBytes: UInt64
    /// Without the blocks that are reserved for root.
    public var freeBytes: UInt64
    /// Both are 0 on a file system without a limit on the number of files.
    public var usedInodes: UInt64 = 0
    public var freeInodes: UInt64 = 0

    /// The member still keeps the data that a clone has replaced, and is about to remove it.
    public var holdsReplacedData: Bool?

    /// With fewer free inodes Postgres can't write a checkpoint.
    private static let leastInodes: UInt64 = 8

    public init(path: String, usedBytes: UInt64, freeBytes: UInt64) {
        (self.path, self.usedBytes, self.freeBytes) = (path, usedBytes, freeBytes)
    }

    /// As `df` or `df -i` shows it, whichever is more: rounded up.
    public var percent: Int { max(Self.percent(usedBytes, freeBytes), Self.percent(usedInodes, freeInodes)) }

    /// The inodes are nearer to their end than the bytes.
    public var isShortOfInodes: Bool { percent > Self.percent(usedBytes, freeBytes) }

    var lacksInodes: Bool { usedInodes > 0 && freeInodes < Self.leastInodes }

    private static func percent(_ used: UInt64, _ free: UInt64) -> Int {
        Int((Double(used) * 100 / max(Double(used) + Double(free), 1)).rounded(.up))
    }

    fileprivate var usableBytes: UInt64 { usedBytes + freeBytes }
}

public struct RoomPlan: Hashable, Codable, Sendable {
    /// `DiskUse.path` of the disk that fills.
    public var path: String
    /// The data is valid, so a directory that a clone has replaced is no longer needed.
    public var isDataValid: Bool
    /// Only a checkpoint removes WAL.
    public var checkpoints: Bool
    /// The operator's role, while the transactions of all other roles must not write; nil otherwise.
    public var onlyWriter: String?
    /// Set while Postgres is stopped: the round only finds out whether this primary's data would fit.
    public var source: Upstream?
}

/// What a member remembers of its fullest disk (protocol: A disk that fills).
struct DiskSpace: Sendable {
    private struct Sample {
        let disk: DiskUse
        let at: Instant
    }

    /// The rate of growth is that of the last one or two of these spans.
    private static let span = Duration.seconds(300)
    private static let roundInterval = Duration.seconds(10)
    private static let checkpointInterval = Duration.seconds(60)

    private(set) var isFilling = false
    /// The member keeps little WAL. That lasts longer than `isFilling`, which the saving itself may end.
    private(set) var isSaving = false
    /// What the last round has found; empty when it failed, and nil before the first.
    private(set) var survey: String?
    var full = FullStandby()
    private var lastRound: (end: Instant, took: Duration)?
    private var lastCheckpoint: Instant?
    private var samples: (older: Sample, newer: Sample, last: Sample)?

    mutating func measured(_ disk: DiskUse?, at now: Instant) {
        guard let disk else { return }
        let sample = Sample(disk: disk, at: now)
        // The growth before space was freed says nothing of the growth after it.
        guard let known = samples, known.last.disk.path == disk.path,
            disk.usedBytes >= known.older.disk.usedBytes
        else { return samples = (sample, sample, sample) }
        let isNewSpan = now - known.newer.at >= Self.span
        samples = isNewSpan ? (known.newer, sample, sample) : (known.older, known.newer, sample)
    }

    /// - Parameter margin: how many points the disk is below the limit; nil without a limit.
    mutating func observe(margin: Int?) {
        let margin = margin ?? .max
        isFilling = margin <= 10 || isFilling && margin < 15
        isSaving = isFilling || isSaving && margin < 25
        if !isFilling { (survey, lastRound, lastCheckpoint) = (nil, nil, nil) }
    }

    mutating func roundEnded(_ plan: RoomPlan, finding: String?, begun: Instant, at now: Instant) {
        (survey, lastRound) = (finding ?? "", (now, now - begun))
        if plan.checkpoints { lastCheckpoint = now }
    }

    /// A round walks all files twice, so a long rest follows a long one, unless writers are to be ended.
    func isRoundDue(endsWriters: @autoclosure () -> Bool, at now: Instant) -> Bool {
        guard isFilling, let (end, took) = lastRound else { return isFilling }
        return now - end >= max(Self.roundInterval, endsWriters() ? .zero : took * 4)
    }

    func isCheckpointDue(at now: Instant) -> Bool {
        lastCheckpoint.map { now - $0 >= Self.checkpointInterval } ?? true
    }

    /// When the disk will be so full if it goes on growing; nil when it does not grow.
    func seconds(until percent: Int) -> Double? {
        guard let (older, _, last) = samples, last.disk.usedBytes > older.disk.usedBytes, last.at > older.at
        else { return nil }
        let left = Double(last.disk.usableBytes) * Double(percent) / 100 - Double(last.disk.usedBytes)
        let grown = Double(last.disk.usedBytes - older.disk.usedBytes)
        return max(0, left) / grown * Double((last.at - older.at).milliseconds) / 1000
    }
}
