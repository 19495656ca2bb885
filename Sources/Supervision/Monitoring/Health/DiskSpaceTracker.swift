import Consensus

/// The used and free space of one file system.
public struct DiskUse: Hashable, Codable, Sendable {
    /// The path of a Postgres directory on this file system.
    public var path: String
    public var usedBytes: UInt64
    /// The free space in bytes, not counting the blocks that are reserved for root.
    public var freeBytes: UInt64
    /// The number of inodes in use. Both this value and `freeInodes` are 0 on a file system that does not
    /// limit the number of files.
    public var usedInodes: UInt64 = 0
    public var freeInodes: UInt64 = 0

    /// Whether the member still keeps its old data directory after being cloned again. That directory is
    /// about to be removed.
    public var holdsReplacedData: Bool?

    /// The minimum number of free inodes that Postgres needs to write a checkpoint.
    private static let leastInodes: UInt64 = 8

    public init(path: String, usedBytes: UInt64, freeBytes: UInt64) {
        (self.path, self.usedBytes, self.freeBytes) = (path, usedBytes, freeBytes)
    }

    /// The usage in percent, rounded up. It is the higher of the block usage that `df` shows and the inode
    /// usage that `df -i` shows.
    public var percent: Int { max(Self.percent(usedBytes, freeBytes), Self.percent(usedInodes, freeInodes)) }

    /// Whether a higher percentage of the inodes is in use than of the bytes.
    public var isShortOfInodes: Bool { percent > Self.percent(usedBytes, freeBytes) }

    var lacksInodes: Bool { usedInodes > 0 && freeInodes < Self.leastInodes }

    private static func percent(_ used: UInt64, _ free: UInt64) -> Int {
        Int((Double(used) * 100 / max(Double(used) + Double(free), 1)).rounded(.up))
    }

    fileprivate var usableBytes: UInt64 { usedBytes + freeBytes }
}

/// The parameters of one disk cleanup, in which the agent frees space on a filling disk and finds out what is
/// growing.
public struct DiskCleanupPlan: Hashable, Codable, Sendable {
    /// The path of a Postgres directory on the disk that is filling up, taken from `DiskUse.path`.
    public var path: String
    /// Whether the member's current data directory is complete and consistent. If so, the old data directory
    /// that was kept when the member was cloned again can be deleted.
    public var isDataValid: Bool
    /// Whether the cleanup forces a checkpoint. Postgres removes old WAL only at a checkpoint.
    public var checkpoints: Bool
    /// The name of the operator's database role while that role is the only one allowed to write, and nil
    /// otherwise. If it is set, the cleanup terminates the writing transactions of other roles.
    public var onlyWriter: String?
    /// The primary from which this standby could be cloned again, or nil for a normal cleanup. It is set when
    /// the standby is stuck on a full disk. The agent then frees nothing, and only checks whether the
    /// primary's data would fit on the disk.
    public var source: Upstream?
}

/// What a disk cleanup has found out about the contents of a disk.
public struct DiskSurvey: Hashable, Codable, Sendable {
    /// A description for the operator of what uses the space and what is growing.
    public var text: String
    /// Whether log files use the most space, or grow fastest.
    public var isMostlyLog: Bool

    /// The `stage` of the alarm `disk-filling` while `isMostlyLog` is true.
    static let logStage = "log"
    static let logRemedy =
        "delete or move old log files, and find out what fills them. For Postgres' log, that may be "
        + "log_statement, log_min_duration_statement, or a repeated error. No table needs to be dropped"

    public init(_ text: String, isMostlyLog: Bool = false) {
        (self.text, self.isMostlyLog) = (text, isMostlyLog)
    }
}

/// Tracks the usage and growth rate of this member's fullest disk, and schedules the cleanups that free space
/// on it (protocol: A disk that fills).
struct DiskSpaceTracker: Sendable {
    /// One measurement of the disk's usage, and the time when it was taken.
    private struct DiskUsageSample {
        let disk: DiskUse
        let at: Instant
    }

    /// The length of one measuring window. The disk's growth rate is computed over the last one to two
    /// windows.
    private static let span = Duration.seconds(300)
    private static let roundInterval = Duration.seconds(10)
    private static let checkpointInterval = Duration.seconds(60)
    /// The time that a primary gets to free its own WAL after the standbys have gained room. It covers the
    /// wait for the next cleanup, and that cleanup's checkpoint. The time is fixed because clients can't
    /// write meanwhile: if the checkpoint takes longer, a switchover serves them sooner.
    private static let catchUpTime = roundInterval * 2

    private(set) var isFilling = false
    /// Whether this member saves space by retaining as little WAL as possible. This stays true longer than
    /// `isFilling`, because the saving itself may be what made `isFilling` false.
    private(set) var isSaving = false
    /// The last cleanup's description of what is using the disk. Its text is empty if that cleanup failed,
    /// and nil before the first cleanup.
    private(set) var survey: DiskSurvey?
    var full = FullDiskCloneState()
    private var lastRound: (end: Instant, took: Duration)?
    private var lastCheckpoint: Instant?
    private var areStandbysShort = false
    /// The time at which the standbys last gained room; nil if that has not happened while this disk filled.
    private var standbysRelievedAt: Instant?
    private var samples: (older: DiskUsageSample, newer: DiskUsageSample, last: DiskUsageSample)?

    mutating func measured(_ disk: DiskUse?, at now: Instant) {
        guard let disk else { return }
        let sample = DiskUsageSample(disk: disk, at: now)
        // The measurement starts again after space was freed or when another disk has become the fullest,
        // because the earlier growth does not predict the later growth.
        guard let known = samples, known.last.disk.path == disk.path,
            disk.usedBytes >= known.older.disk.usedBytes
        else { return samples = (sample, sample, sample) }
        let isNewSpan = now - known.newer.at >= Self.span
        samples = isNewSpan ? (known.newer, sample, sample) : (known.older, known.newer, sample)
    }

    /// Updates `isFilling` and `isSaving` from the current disk usage.
    ///
    /// - Parameter margin: The number of percentage points by which the usage is below `disk_read_only_at`,
    ///   or nil if there is no limit or the usage is unknown.
    mutating func observe(margin: Int?) {
        let margin = margin ?? .max
        isFilling = margin <= 10 || isFilling && margin < 15
        isSaving = isFilling || isSaving && margin < 25
        guard !isFilling else { return }
        (survey, lastRound, lastCheckpoint) = (nil, nil, nil)
        (areStandbysShort, standbysRelievedAt) = (false, nil)
    }

    /// Records whether any standby's disk is near the limit. When the standbys gain room, they have usually
    /// removed WAL that this member can remove too, so its next cleanup forces a checkpoint.
    mutating func observe(areStandbysShort: Bool, at now: Instant) {
        if self.areStandbysShort, !areStandbysShort { (standbysRelievedAt, lastCheckpoint) = (now, nil) }
        self.areStandbysShort = areStandbysShort
    }

    /// Returns whether the standbys gained room so recently that this member may be about to gain it too.
    func mayCatchUpWithStandbys(at now: Instant) -> Bool {
        standbysRelievedAt.map { now - $0 < Self.catchUpTime } ?? false
    }

    mutating func roundEnded(_ plan: DiskCleanupPlan, finding: DiskSurvey?, begun: Instant, at now: Instant) {
        (survey, lastRound) = (finding ?? DiskSurvey(""), (now, now - begun))
        if plan.checkpoints { lastCheckpoint = now }
    }

    /// Returns whether the next disk cleanup is due. A cleanup scans all files twice, so a slow cleanup is
    /// followed by a pause of four times its duration. The pause is not extended if `terminatesWriters` is
    /// true, which means that the cleanup must terminate writing transactions.
    func isRoundDue(endsWriters: @autoclosure () -> Bool, at now: Instant) -> Bool {
        guard isFilling, let (end, took) = lastRound else { return isFilling }
        return now - end >= max(Self.roundInterval, endsWriters() ? .zero : took * 4)
    }

    func isCheckpointDue(at now: Instant) -> Bool {
        lastCheckpoint.map { now - $0 >= Self.checkpointInterval } ?? true
    }

    /// Returns the number of seconds until the disk's usage reaches `percent` at the current growth rate, or
    /// nil if the usage is not growing.
    func seconds(until percent: Int) -> Double? {
        guard let (older, _, last) = samples, last.disk.usedBytes > older.disk.usedBytes, last.at > older.at
        else { return nil }
        let left = Double(last.disk.usableBytes) * Double(percent) / 100 - Double(last.disk.usedBytes)
        let grown = Double(last.disk.usedBytes - older.disk.usedBytes)
        return max(0, left) / grown * Double((last.at - older.at).milliseconds) / 1000
    }
}
