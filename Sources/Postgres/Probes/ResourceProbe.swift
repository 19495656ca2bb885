internal import Glibc
public import Platform
public import Supervision
internal import Synchronization

/// Looks for the shortages that a login does not report as an error: a blocked server log, a postmaster
/// without free descriptors, a full /dev/shm, and a lack of local ports (docs/internals/resources.md).
public final class ResourceProbe: Sendable {
    /// A timeout that in practice never expires. A test message is waited for and not repeated, because each
    /// blocked attempt would hold a connection slot.
    private static let untilItEnds = Duration.seconds(10 * 365 * 86400)
    /// /dev/shm counts as full below this number of free bytes, which a parallel query needs at least.
    private static let leastSharedBytes: UInt64 = 1 << 20
    /// The message fills a whole page of the pipe. A shorter one could still fit into the last page while
    /// longer messages are blocked.
    private static let testMessage = """
        do $$ begin
            raise log '%', rpad('matriarchd is testing whether the server log can still be written', 4096);
        end $$
        """

    private let instance: PostgresInstance
    private let guardEndpoint: GuardEndpoint
    private let tell: @Sendable (Shortage) -> Void
    private let wasLogFull = Atomic(false)
    /// The thread that runs the probe. Its result is the start time of the latest probe that did not find the
    /// log blocked. The caller sets `want(true)` while Postgres is running.
    public let thread: ProbeThread<Instant?>

    /// - Parameter tell: Called on the probe's thread for each shortage that a probe finds, except for a
    ///   blocked log.
    public init(
        instance: PostgresInstance, guardEndpoint: GuardEndpoint, tell: @escaping @Sendable (Shortage) -> Void
    ) throws(SystemError) {
        (self.instance, self.guardEndpoint, self.tell) = (instance, guardEndpoint, tell)
        thread = try ProbeThread(every: ConnectionProbe.interval, nil)
    }

    /// Starts the probe's thread. Call this method only once.
    public func start() throws(SystemError) {
        try thread.start(name: "pg-resources") { [self] isWanted, before in
            let began = BootClock.now()
            checkSharedMemory()
            checkPorts()
            let pid = isWanted ? Postmaster.find(instance)?.entry.pid : nil
            // A postmaster without descriptors accepts no session, so the log can't be tested.
            let isFull = pid.map { !isOutOfDescriptors($0) && isLogFull($0) } ?? false
            wasLogFull.store(isFull, ordering: .relaxed)
            if isFull, !writesTestMessage() { return before }
            wasLogFull.store(false, ordering: .relaxed)
            return began
        }
    }

    /// Whether the log was found full, and no test message has got through since. Only then does an overdue
    /// probe say anything about the log: the probe may also be waiting for a hung disk.
    public var suspectsLog: Bool { wasLogFull.load(ordering: .relaxed) }

    private func checkSharedMemory() {
        // The total is zero if the file system has no size limit.
        guard let space = try? Files.space(at: "/dev/shm"), space.total > 0,
            space.free < Self.leastSharedBytes
        else { return }
        tell(
            Shortage(
                .sharedMemory,
                "/dev/shm is full (its size is \(space.total.byteSize)), so parallel queries fail, and "
                    + "Postgres may be unable to start"))
    }

    private func checkPorts() {
        guard Sockets.isOutOfLocalPorts else { return }
        let symptom = "all local ports are in use, so new connections from this machine can fail"
        tell(Shortage(.ports, symptom + ResourceLimits(of: nil).describe(.ports)))
    }

    private func isOutOfDescriptors(_ postmaster: Int32) -> Bool {
        let limits = ResourceLimits(of: postmaster)
        guard limits.isOutOfDescriptors else { return false }
        let symptom = "the postmaster can't open more files, so it accepts no connections"
        tell(Shortage(.descriptors, symptom + limits.describe(.descriptors), silencesLogins: true))
        return true
    }

    /// Whether the pipe or socket to which Postgres writes its log has no room at this moment.
    private func isLogFull(_ postmaster: Int32) -> Bool {
        let (path, flags) = ("/proc/\(postmaster)/fd/2", O_WRONLY | O_NONBLOCK | O_CLOEXEC)
        var status = stat()
        let kind = stat(path, &status) == 0 ? status.st_mode & S_IFMT : 0
        if kind == S_IFREG { return false }
        // The pipe to Postgres' logging collector can be opened. The journal's socket and another user's pipe
        // can't, but the guard has the same descriptor.
        let pipe = kind == S_IFIFO ? open(path, flags) : -1
        guard pipe >= 0 else { return (try? guardEndpoint.state().isLogFull) == true }
        defer { close(pipe) }
        var room = pollfd(fd: pipe, events: Int16(POLLOUT), revents: 0)
        return poll(&room, 1, 0) == 0
    }

    /// Makes Postgres write a message to its log, and waits until it has. This tells a reader that has
    /// stopped from one that is merely busy.
    ///
    /// - Returns: false if Postgres can't be reached, as when its start is blocked at the first message.
    private func writesTestMessage() -> Bool {
        do throws(PostgresError) {
            let session = try instance.openSession(SessionOptions.unlogged, until: .after(Self.untilItEnds))
            _ = try session.command(Self.testMessage, until: .after(Self.untilItEnds))
            return true
        } catch {
            // Postgres logs an error before it sends that error to the client.
            return error.state != nil || error.shortage != nil
        }
    }
}
