public import Consensus

/// The results of the health probes of the local Postgres and its disks at one moment (protocol: Health).
///
/// A separate watcher creates the report, and not the probes, because a probe that hangs cannot report its
/// own hang.
public struct HealthReport: Hashable, Codable, Sendable {
    public var takenAt: Instant
    /// For how long Postgres has neither accepted nor refused a new connection on its Unix socket.
    public var connectionSilence: Duration
    /// For how long no test write to the WAL disk has been seen to complete.
    public var storageSilence: Duration
    /// For how long no test message has been seen to reach the server log.
    public var logSilence = Duration.zero
    /// The median duration of the latest test writes to the WAL disk, in milliseconds. It is nil until enough
    /// writes have been measured.
    public var syncMilliseconds: Int64?
    /// The error with which writes to the WAL disk fail. It is nil if the writes succeed or hang.
    public var storageError: String?
    /// A message that says what is misconfigured in a Postgres that otherwise answers, and how to fix it. It
    /// is nil if no such problem was found.
    public var advice: String?
    /// The error from Postgres if new sessions fail because a file in the data directory is missing or
    /// corrupt; otherwise nil.
    public var damage: String?
    /// The free space on the WAL disk, in bytes. It is nil if unknown.
    public var walFreeBytes: UInt64?
    public var walSegmentBytes: UInt64
    /// The usage of the fullest disk among those that hold the data directory, the WAL and the tablespaces.
    /// It is nil if unknown.
    public var disk: DiskUse?
    /// The number of clients that are connected to Postgres. It is nil if unknown.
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

    /// The default value of the setting `hang_timeout`.
    public static let timeout = Duration.seconds(10)
    /// How long a report stays valid. A report must expire, because the watcher that creates the reports may
    /// have stalled too.
    public static let validity = Duration.seconds(3)
    /// Whether the report contains nothing urgent, so that the watcher need not deliver it to the agent at
    /// once.
    public var isCalm: Bool {
        max(connectionSilence, storageSilence, logSilence) < HealthReport.calmSilence
            && storageError == nil && advice == nil && damage == nil && !isSpaceScarce && !isSpaceGone
    }

    /// How long a probe may go unanswered before the report counts as urgent. The value is longer than the
    /// interval between two probes of one kind, and is also the smallest allowed `hang_timeout`.
    static let calmSilence = Duration.seconds(5)
}

/// Measures for how long a health probe has been observed not to succeed.
///
/// The measurement adds up the intervals between observations, and caps each interval. Otherwise an agent or
/// a machine that stalled for a minute would wrongly conclude that Postgres had not answered for a minute.
public struct ProbeFailureTimer: Hashable, Sendable {
    /// The most that one interval between two observations adds to `length`. Observations normally come every
    /// second.
    public static let longestGap = Duration.seconds(2)

    public private(set) var length = Duration.zero
    private var passed: Instant?
    private var lookedAt: Instant?

    public init() {}

    /// Records one observation of the probe and updates `length`.
    ///
    /// - Parameters:
    ///   - newest: The start time of the newest probe that succeeded, or nil if none has succeeded.
    ///   - isExpected: Whether the probe should succeed at this time. If not, `length` is reset to zero.
    public mutating func recordObservation(passed newest: Instant?, isExpected: Bool, at now: Instant) {
        let gap = lookedAt.map { min(now - $0, ProbeFailureTimer.longestGap) } ?? .zero
        lookedAt = now
        guard isExpected else {
            length = .zero
            return
        }
        if let newest, newest != passed {
            passed = newest
            length = min(now - newest, ProbeFailureTimer.longestGap)
        } else {
            length += gap
        }
    }
}
