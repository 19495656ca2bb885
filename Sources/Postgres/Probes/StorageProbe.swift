internal import Glibc
public import Platform

/// Writes a small file where the WAL lies each second and waits for it to be on the disk: what commits wait
/// for, too. Says also how much room is left there.
public final class StorageProbe: Sendable {
    /// The time between the starts of two probes.
    public static let interval = Duration.seconds(1)
    private static let window = 21

    public struct Finding: Hashable, Sendable {
        /// When the newest probe that passed had begun.
        public var passedAt: Instant?
        /// Why the newest probe did not pass.
        public var error: String?
        public var freeBytes: UInt64?
        public var segmentBytes: UInt64?
        /// Of the newest writes, oldest first.
        fileprivate var times: [Duration] = []

        /// Their median, which the syncs of one checkpoint do not move.
        public var usualTime: Duration? { times.count < window ? nil : times.sorted()[window / 2] }
    }

    private let instance: PostgresInstance
    /// Wanted while a Postgres of this cluster uses the directory: only then something is written in it.
    public let thread: ProbeThread<Finding>
    private let page = [UInt8](repeating: 0x6D, count: 4096)

    public init(instance: PostgresInstance) throws(SystemError) {
        self.instance = instance
        thread = try ProbeThread(every: Self.interval, Finding())
    }

    /// Starts the thread; called once.
    public func start() throws(SystemError) {
        try thread.start(name: "wal-probe") { [self] isWanted, before in probe(isWanted, before) }
    }

    private var directory: String { instance.data("pg_wal") }

    /// pg_basebackup and pg_rewind leave files of such names alone.
    static let fileName = "pgsql_tmp.matriarch"
    var file: String { "\(directory)/\(Self.fileName)" }

    private func probe(_ isWanted: Bool, _ before: Finding) -> Finding {
        var found = before
        found.error = nil
        let began = BootClock.now()
        if isWanted {
            do throws(SystemError) {
                try write()
                found.times = found.times.suffix(Self.window - 1) + [began.elapsed]
                found.passedAt = began
            } catch {
                // The disk is full or the directory is gone. Neither is a hung disk.
                if [ENOSPC, EDQUOT, ENOENT].contains(error.code) {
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
