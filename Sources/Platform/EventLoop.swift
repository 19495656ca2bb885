internal import CLinux
internal import Glibc
internal import Synchronization

/// Identifies a timer of an `EventLoop`, so that the timer can be cancelled.
public struct TimerID: Hashable, Sendable {
    fileprivate let number: UInt64
}

/// The I/O events that the event loop waits for on a file descriptor.
public struct IOInterest: OptionSet, Sendable {
    public let rawValue: UInt8
    public init(rawValue: UInt8) { self.rawValue = rawValue }
    public static let read = IOInterest(rawValue: 1)
    public static let write = IOInterest(rawValue: 2)
}

/// The I/O events that have occurred on a file descriptor. `hangup` means that the peer has disconnected or
/// the descriptor has an error. `hangup` is always reported together with the events that the handler asked
/// for, so that the handler's next read or write returns the actual error.
public struct IOReadiness: OptionSet, Sendable {
    public let rawValue: UInt8
    public init(rawValue: UInt8) { self.rawValue = rawValue }
    public static let read = IOReadiness(rawValue: 1)
    public static let write = IOReadiness(rawValue: 2)
    public static let hangup = IOReadiness(rawValue: 4)
}

/// A single-threaded event loop on epoll. It waits for file descriptors, timers and work posted by other
/// threads, and runs their handlers one at a time.
///
/// The loop is level-triggered: a handler is called repeatedly for as long as its descriptor stays ready. All
/// methods except `post`, `call` and `stop` MUST be called on the loop's own thread, or before `run`.
/// Handlers can therefore share state without locks. A handler MUST NOT block.
///
/// If a system call fails because of a bug in the caller, such as closing a descriptor that is still watched,
/// the process terminates. A restart is safer than a loop that silently misses events.
///
/// `@unchecked Sendable`: `mailbox` is protected by its lock, `stopped` is atomic, and the descriptors never
/// change. Only the loop's thread accesses the other properties, which `assertOnLoop` checks at run time.
public final class EventLoop: @unchecked Sendable {
    /// The maximum number of posted jobs that may be waiting to run. A longer queue means that the loop is
    /// stuck, so the process terminates.
    public static let mailboxLimit = 65_536
    private static let batchLimit = 128

    /// A watched file descriptor's handler, and the events that the handler waits for.
    private struct Registration {
        /// A number that distinguishes this registration from earlier registrations of the same descriptor
        /// number.
        let serial: UInt32
        var interest: IOInterest
        let handler: (IOReadiness) -> Void
    }

    /// The state that is shared with other threads: the queue of posted jobs, and the ID of the thread that
    /// runs the loop (0 while the loop is not running).
    private struct Mailbox {
        var work: [@Sendable () -> Void] = []
        var owner: pid_t = 0
    }

    private let epoll: Int32
    private let timer: Int32
    private let wake: Int32
    private let mailbox = Mutex(Mailbox())
    private let stopped = Atomic(false)
    /// The registrations, indexed by file descriptor. An array is used for speed, because the proxy does a
    /// lookup for every packet.
    private var registrations: [Registration?] = []
    private var lastSerial: UInt32 = 0
    private var timers = TimerHeap()
    private var armedFor = Instant.never

    public init() throws(SystemError) {
        epoll = try system("epoll_create1") { epoll_create1(Int32(EPOLL_CLOEXEC)) }
        timer = try system("timerfd_create") {
            timerfd_create(CLOCK_BOOTTIME, Int32(TFD_NONBLOCK) | Int32(TFD_CLOEXEC))
        }
        wake = try system("eventfd") { eventfd(0, Int32(EFD_NONBLOCK) | Int32(EFD_CLOEXEC)) }
        control(EPOLL_CTL_ADD, timer, .read)
        control(EPOLL_CTL_ADD, wake, .read)
    }

    deinit {
        for fd in [epoll, timer, wake] { close(fd) }
    }

    // MARK: Descriptors

    /// Calls `handler` whenever `fd` is ready. A descriptor can have only one handler at a time. The caller
    /// must call `unwatch` before closing the descriptor.
    public func watch(
        _ fd: Int32, _ interest: IOInterest, _ handler: @escaping (IOReadiness) -> Void
    ) throws(SystemError) {
        assertOnLoop()
        lastSerial &+= 1
        var event = Self.event(fd, interest, lastSerial)
        try system("epoll_ctl", "descriptor \(fd)") { epoll_ctl(epoll, EPOLL_CTL_ADD, fd, &event) }
        while registrations.count <= fd { registrations.append(nil) }
        registrations[Int(fd)] = Registration(serial: lastSerial, interest: interest, handler: handler)
    }

    /// Changes which events the loop waits for on a watched descriptor. With an empty `interest`, only a
    /// hangup is reported.
    public func change(_ fd: Int32, _ interest: IOInterest) {
        assertOnLoop()
        guard let current = registration(of: fd) else {
            fatalError(
                "internal error (please report it): the event loop was asked to update "
                    + "file descriptor \(fd), which it does not watch")
        }
        if current.interest == interest { return }
        registrations[Int(fd)]?.interest = interest
        control(EPOLL_CTL_MOD, fd, interest, current.serial)
    }

    /// Stops watching a descriptor. Its handler is never called again, not even for an event that epoll has
    /// already returned.
    public func unwatch(_ fd: Int32) {
        assertOnLoop()
        guard let old = registration(of: fd) else { return }
        // Keep the old handler alive until the descriptor is removed. Releasing the handler can deinitialize
        // objects that close or unwatch descriptors themselves.
        withExtendedLifetime(old) {
            registrations[Int(fd)] = nil
            control(EPOLL_CTL_DEL, fd, [])
        }
    }

    private func registration(of fd: Int32) -> Registration? {
        registrations.indices.contains(Int(fd)) ? registrations[Int(fd)] : nil
    }

    // MARK: Timers

    /// Sets a timer that calls `handler` once, at `time` or as soon as possible afterwards.
    @discardableResult
    public func at(_ time: Instant, _ handler: @escaping () -> Void) -> TimerID {
        assertOnLoop()
        return TimerID(number: timers.insert(time, handler))
    }

    @discardableResult
    public func after(_ duration: Duration, _ handler: @escaping () -> Void) -> TimerID {
        at(.after(duration), handler)
    }

    /// Cancels a timer. Does nothing if the timer has already fired or was already cancelled.
    public func cancel(_ timer: TimerID) {
        assertOnLoop()
        timers.remove(timer.number)
    }

    // MARK: Other threads

    /// Queues `work` to run on the loop's thread. Jobs run in the order in which they were posted. This
    /// method may be called from any thread, even before `run`.
    public func post(_ work: @escaping @Sendable () -> Void) {
        let first = mailbox.withLock { mailbox in
            if mailbox.work.count >= Self.mailboxLimit {
                fatalError(
                    "internal error (please report it): the event loop is "
                        + "stuck, with \(Self.mailboxLimit) jobs waiting")
            }
            mailbox.work.append(work)
            return mailbox.work.count == 1
        }
        if first { signalWakeUp() }
    }

    /// Runs `work` on the loop's thread, and blocks the calling thread until `work` calls `reply`.
    ///
    /// - Returns: The value passed to `reply`, or nil if the timeout expires. The timeout is needed because a
    ///   loop that has stopped never replies.
    public func call<Value: Sendable>(
        within timeout: Duration, _ work: @escaping @Sendable (_ reply: @escaping (Value) -> Void) -> Void
    ) throws(SystemError) -> Value? {
        let replies = try MessageQueue<Value>(capacity: 1)
        post { work { _ = replies.push($0) } }
        return ProgressTimeout.run(timeout, every: .zero) {
            replies.takeAll(within: $0.deadline.remaining).first
        }
    }

    /// Makes `run` return after the current handler has finished. This method may be called from any thread.
    public func stop() {
        stopped.store(true, ordering: .releasing)
        signalWakeUp()
    }

    /// Whether the caller is on the loop's thread. While the loop is not running, the value is true on every
    /// thread.
    public var isCurrent: Bool {
        let owner = mailbox.withLock { $0.owner }
        return owner == 0 || owner == clinux_thread_id()
    }

    // MARK: Running

    /// Runs the loop on the calling thread until `stop` is called. A stopped loop can be run again.
    public func run() {
        mailbox.withLock { $0.owner = clinux_thread_id() }
        defer {
            stopped.store(false, ordering: .releasing)
            mailbox.withLock { $0.owner = 0 }
        }
        var events = [epoll_event](repeating: epoll_event(), count: Self.batchLimit)
        while !isStopped {
            armTimer()
            let count = epoll_wait(epoll, &events, Int32(events.count), -1)
            if count < 0, errno != EINTR {
                fatalError(
                    "internal error (please report it): the event loop's call "
                        + "of epoll_wait failed with errno \(errno)")
            }
            for event in events.prefix(max(0, Int(count))) {
                if isStopped { return }
                dispatch(event)
            }
        }
    }

    /// Discards all timers and posted jobs of a loop that will not run again. This breaks reference cycles:
    /// the closures retain their owners, and the owners retain the loop.
    public func discardPendingWork() {
        assertOnLoop()
        // Release the closures only after both queues are reset, because the `deinit` of an object that they
        // retain may call `cancel` or `post`.
        let dropped = (timers, mailbox.withLock { exchange(&$0.work, with: []) })
        withExtendedLifetime(dropped) { timers = TimerHeap() }
    }

    private var isStopped: Bool { stopped.load(ordering: .acquiring) }

    private func dispatch(_ event: epoll_event) {
        switch Int32(truncatingIfNeeded: event.data.u64) {
        case timer: fireTimers()
        case wake: runPosted()
        case let fd:
            // Ignore a stale event. An earlier handler in this batch may have unwatched the descriptor, and a
            // new descriptor may already be using the same number.
            guard let watched = registration(of: fd), watched.serial == event.data.u64 >> 32 else { return }
            watched.handler(Self.readiness(event.events, watched.interest))
        }
    }

    private func runPosted() {
        drain(wake)
        let work = mailbox.withLock { exchange(&$0.work, with: []) }
        for job in work { job() }
    }

    private func fireTimers() {
        drain(timer)
        armedFor = .never
        // Fire only the timers that are already due at this point. Otherwise a handler that keeps setting
        // timers in the past would starve all other events.
        let now = BootClock.now()
        for number in timers.takeDue(at: now) { timers.takeHandler(number)?() }
    }

    /// Sets the loop's single timerfd to the time of the earliest timer. The timerfd is also moved to a later
    /// time: each heartbeat postpones timers, and their old times would wake the thread needlessly.
    private func armTimer() {
        guard let earliest = timers.earliest, earliest != armedFor else { return }
        armedFor = earliest
        // A time of zero would disarm the timerfd, so use at least 1 ns. Any other time in the past fires
        // immediately.
        let time = max(Instant(nanoseconds: 1), earliest)
        var setting = itimerspec(it_interval: timespec(), it_value: timespec(time))
        if timerfd_settime(timer, Int32(TFD_TIMER_ABSTIME), &setting, nil) != 0 {
            fatalError(
                "internal error (please report it): the event loop's call of "
                    + "timerfd_settime failed with errno \(errno)")
        }
    }

    private func signalWakeUp() {
        // The write can fail only with EAGAIN, when the eventfd's counter is full. In that case a wake-up is
        // already pending.
        _ = eventfd_write(wake, 1)
    }

    private func drain(_ fd: Int32) {
        var counter: UInt64 = 0
        // A failed read is harmless: it means that an earlier read has already reset the counter.
        _ = read(fd, &counter, 8)
    }

    private func control(_ operation: Int32, _ fd: Int32, _ interest: IOInterest, _ serial: UInt32 = 0) {
        var event = Self.event(fd, interest, serial)
        if epoll_ctl(epoll, operation, fd, &event) != 0 {
            fatalError(
                "internal error (please report it): the event loop's call of epoll_ctl "
                    + "(operation \(operation)) on file descriptor \(fd) failed with errno \(errno)")
        }
    }

    private func assertOnLoop() {
        if !isCurrent {
            fatalError(
                "internal error (please report it): the event loop "
                    + "was called from another thread")
        }
    }

    private static func event(_ fd: Int32, _ interest: IOInterest, _ serial: UInt32) -> epoll_event {
        var event = epoll_event()
        if interest.contains(.read) { event.events |= EPOLLIN.rawValue | EPOLLRDHUP.rawValue }
        if interest.contains(.write) { event.events |= EPOLLOUT.rawValue }
        event.data.u64 = UInt64(serial) << 32 | UInt64(UInt32(bitPattern: fd))
        return event
    }

    private static func readiness(_ events: UInt32, _ interest: IOInterest) -> IOReadiness {
        var ready: IOReadiness = []
        if events & (EPOLLIN.rawValue | EPOLLRDHUP.rawValue) != 0 { ready.insert(.read) }
        if events & EPOLLOUT.rawValue != 0 { ready.insert(.write) }
        if events & (EPOLLHUP.rawValue | EPOLLERR.rawValue) != 0 {
            ready.insert(.hangup)
            ready.formUnion(IOReadiness(rawValue: interest.rawValue))
        }
        return ready
    }
}
