internal import Glibc
public import Platform

/// Tests every second whether the WAL disk still completes writes. The probe writes a small file in `pg_wal`
/// and flushes it, which is the same operation that a commit waits for. It also measures the free space on
/// that disk.
public final class StorageProbe: Sendable {
    /// The time between the starts of two probes.
    public static let interval = Duration.seconds(1)
    private static let window = 21

    /// The result of the probes so far.
    public struct StorageProbeResult: Hashable, Sendable {
        /// The start time of the latest probe that passed; nil if none has passed.
        public var passedAt: Instant?
        /// The error message of the latest probe; nil if that probe did not fail.
        public var error: String?
        public var freeBytes: UInt64?
        public var segmentBytes: UInt64?
        /// The durations of the latest successful writes, oldest first.
        fileprivate var times: [Duration] = []

        /// The median duration of the latest writes; nil until `window` writes have been measured. The median
        /// is used so that the burst of syncs during one checkpoint does not affect the value.
        public var usualTime: Duration? { times.count < window ? nil : times.sorted()[window / 2] }
    }

    private let instance: PostgresInstance
    /// The thread that runs the probe. The caller sets `want(true)` while a Postgres of this cluster uses the
    /// data directory, and the probe writes its file only during that time.
    public let thread: ProbeThread<StorageProbeResult>
    private let page = [UInt8](repeating: 0x6D, count: 4096)

    public init(instance: PostgresInstance) throws(SystemError) {
        self.instance = instance
        thread = try ProbeThread(every: Self.interval, StorageProbeResult())
    }

    /// Starts the probe's thread. Call this method only once.
    public func start() throws(SystemError) {
        try thread.start(name: "wal-probe") { [self] isWanted, before in probe(isWanted, before) }
    }

    private var directory: String { instance.data("pg_wal") }

    /// The name of the probe's file. `pg_basebackup` and `pg_rewind` skip files whose names begin with
    /// `pgsql_tmp`.
    static let fileName = "pgsql_tmp.matriarch"
    var file: String { "\(directory)/\(Self.fileName)" }

    private func probe(_ isWanted: Bool, _ before: StorageProbeResult) -> StorageProbeResult {
        var found = before
        found.error = nil
        let began = BootClock.now()
        if isWanted {
            do throws(SystemError) {
                try write()
                found.times = found.times.suffix(Self.window - 1) + [began.elapsed]
                found.passedAt = began
            } catch {
                // These errors mean that the disk is full, that the directory is missing, or that the agent
                // lacks a resource. The disk is not hung in any of these cases, so the probe counts as
                // passed.
                if [ENOSPC, EDQUOT, ENOENT].contains(error.code) || error.isShortage {
                    found.passedAt = began
                } else {
                    found.error = "\(error)"
                }
            }
        }
        found.freeBytes = try? Files.freeBytes(at: directory)
        if found.segmentBytes == nil, found.freeBytes != nil {
            found.segmentBytes = try? ControlData.read(instance).segmentBytes
        }
        return found
    }

    private func write() throws(SystemError) {
        let flags = O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW
        let fd = try system("open", file) { open(file, flags, 0o600) }
        defer { close(fd) }
        try system("pwrite", file) { pwrite(fd, page, page.count, 0) }
        try system("fdatasync", file) { fdatasync(fd) }
    }
}
