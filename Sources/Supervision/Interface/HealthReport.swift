public import Consensus

/// What the probes of the local Postgres found, as of one moment (protocol: Health).
///
/// The watcher of the probes makes the report, because a probe that hangs can't report that itself.
public struct HealthReport: Hashable, Codable, Sendable {
    public var takenAt: Instant
    /// For how long new connections over the unix socket have been neither accepted nor refused.
    public var connectionSilence: Duration
    /// For how long no write to the WAL disk was seen to complete.
    public var storageSilence: Duration
    /// The median time of the last writes to the WAL disk; nil until there were enough.
    public var syncMilliseconds: Int64?
    /// The disk's error, when writes fail rather than hang.
    public var storageError: String?
    /// Postgres answers but is misconfigured: what is wrong and what to do, as text.
    public var advice: String?
    /// Postgres' error when new sessions fail because a file of the data directory is missing or corrupt.
    public var damage: String?
    /// The free space on the WAL disk; nil when unknown.
    public var walFreeBytes: UInt64?
    public var walSegmentBytes: UInt64
    /// The fullest of the disks with the data, the WAL and the tablespaces; nil when unknown.
    public var disk: DiskUse?
    /// How many clients are connected; nil when unknown.
    public var sessions: Int?

    public init(
        takenAt: Instant, connectionSilence: Duration = .zero, storageSilence: Duration = .zero,
        storageError: String? = nil, advice: String? = nil, walFreeBytes: UInt64? = nil,
        walSegmentBytes: UInt64 = 16 << 20
    ) {
        self.takenAt = takenAt
        self.connectionSilence = connectionSilence
        self.storageSilence = storageSilence
        self.storageError = storageError
        self.advice = advice
        self.walFreeBytes = walFreeBytes
        self.walSegmentBytes = walSegmentBytes
    }

    /// The default of `hang_timeout`.
    public static let timeout = Duration.seconds(10)
    /// How long a report stays valid. It expires because the watcher may have stalled too.
    public static let validity = Duration.seconds(3)
    /// Whether the report holds nothing urgent, so that the watcher need not deliver it at once.
    public var isCalm: Bool {
        connectionSilence < HealthReport.calmSilence && storageSilence < HealthReport.calmSilence
            && storageError == nil && advice == nil && damage == nil && !isSpaceScarce && !isSpaceGone
    }

    /// Longer than the time between two probes of one kind, and the least `hang_timeout`.
    private static let calmSilence = Duration.seconds(5)
}

/// For how long a probe was seen not to pass.
///
/// It adds up the gaps between observations and caps each gap. An agent or a machine that stalled for a
/// minute has not seen Postgres be silent for a minute.
public struct Silence: Hashable, Sendable {
    /// The most that one gap between two observations counts for. Observations come each second.
    public static let longestGap = Duration.seconds(2)

    public private(set) var length = Duration.zero
    private var passed: Instant?
    private var lookedAt: Instant?

    public init() {}

    /// Takes one observation.
    ///
    /// - Parameters:
    ///   - newest: when the newest probe that passed had begun.
    ///   - isExpected: whether a probe should pass at all now.
    public mutating func look(passed newest: Instant?, isExpected: Bool, at now: Instant) {
        let gap = lookedAt.map { min(now - $0, Silence.longestGap) } ?? .zero
        lookedAt = now
        guard isExpected else {
            length = .zero
            return
        }
        if let newest, newest != passed {
            passed = newest
            length = min(now - newest, Silence.longestGap)
        } else {
            length += gap
        }
    }
}
