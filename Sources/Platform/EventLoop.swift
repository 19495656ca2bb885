internal import CLinux
internal import Glibc
internal import Synchronization

/// Names a timer of one `EventLoop`, so that it can be cancelled.
public struct TimerID: Hashable, Sendable {
    fileprivate let number: UInt64
}

/// What to wait for on a descriptor.
public struct Interest: OptionSet, Sendable {
    public let rawValue: UInt8
    public init(rawValue: UInt8) { self.rawValue = rawValue }
    public static let read = Interest(rawValue: 1)
    public static let write = Interest(rawValue: 2)
}

/// What a descriptor is ready for. `hangup` (the peer is gone or the descriptor is in error) always comes
/// together with what was waited for, so that reading or writing brings the reason to light.
public struct Readiness: OptionSet, Sendable {
    public let rawValue: UInt8
    public init(rawValue: UInt8) { self.rawValue = rawValue }
    public static let read = Readiness(rawValue: 1)
    public static let write = Readiness(rawValue: 2)
    public static let hangup = Readiness(rawValue: 4)
}

/// One thread that waits for descriptors, times and posted work, and runs their handlers one after the other.
///
/// Level-triggered: a handler is called again until it has read or written what was ready. Everything but
/// `post` and `stop` MUST be called on the loop's own thread (or before `run`); handlers may therefore share
/// plain state. A handler MUST NOT block. A system call that can only fail by a bug of the caller (a closed
/// descriptor is watched) ends the process: a loop that goes on half deaf is worse than one that is started
/// again.
///
/// `@unchecked Sendable`: `mailbox` is behind its lock, `stopped` atomic, the descriptors never change; all
/// else is only touched by the loop's thread, which `assertOnLoop` checks at run time.
public final class EventLoop: @unchecked Sendable {
    /// Work that other threads may have waiting here; more means that the loop is stuck, and is fatal.
    public static let mailboxLimit = 65_536
    private static let batchLimit = 128

    private struct Registration {
        /// Tells it from an earlier one of the same descriptor.
        let serial: UInt32
        var interest: Interest
        let handler: (Readiness) -> Void
    }

    private struct Mailbox {
        var work: [@Sendable () -> Void] = []
        var owner: pid_t = 0
    }

    private let epoll: Int32
    private let timer: Int32
    private let wake: Int32
    private let mailbox = Mutex(Mailbox())
    private let stopped = Atomic(false)
    /// By descriptor: the proxy looks one up for each packet.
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

    /// Calls `handler` whenever `fd` is ready. A descriptor can be watched once; it must be unwatched before
    /// it is closed.
    public func watch(
        _ fd: Int32, _ interest: Interest, _ handler: @escaping (Readiness) -> Void
    ) throws(SystemError) {
        assertOnLoop()
        lastSerial &+= 1
        var event = Self.event(fd, interest, lastSerial)
        try system("epoll_ctl", "descriptor \(fd)") { epoll_ctl(epoll, EPOLL_CTL_ADD, fd, &event) }
        while registrations.count <= fd { registrations.append(nil) }
        registrations[Int(fd)] = Registration(serial: lastSerial, interest: interest, handler: handler)
    }

    /// Changes what a watched descriptor waits for; an empty interest only reports a hangup.
    public func change(_ fd: Int32, _ interest: Interest) {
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

    /// Forgets a descriptor; its handler is not called again, not even for what was already reported.
    public func unwatch(_ fd: Int32) {
        assertOnLoop()
        guard let old = registration(of: fd) else { return }
        // Released last: what ends with its handler may close or unwatch.
        withExtendedLifetime(old) {
            registrations[Int(fd)] = nil
            control(EPOLL_CTL_DEL, fd, [])
        }
    }

    private func registration(of fd: Int32) -> Registration? {
        registrations.indices.contains(Int(fd)) ? registrations[Int(fd)] : nil
    }

    // MARK: Times

    /// Calls `handler` once, at `time` or as soon after as the loop gets to it.
    @discardableResult
    public func at(_ time: Instant, _ handler: @escaping () -> Void) -> TimerID {
        assertOnLoop()
        return TimerID(number: timers.insert(time, handler))
    }

    @discardableResult
    public func after(_ duration: Duration, _ handler: @escaping () -> Void) -> TimerID {
        at(.after(duration), handler)
    }

    /// Forgets a timer; one that has fired or was cancelled before is no error.
    public func cancel(_ timer: TimerID) {
        assertOnLoop()
        timers.remove(timer.number)
    }

    // MARK: Other threads

    /// Runs `work` on the loop's thread, in the order of posting. May be called from any thread, also before
    /// `run`.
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
        if first { ring() }
    }

    /// Begins `work` on the loop's thread, and blocks the calling thread until it replies.
    ///
    /// - Returns: nil at the timeout: a loop that has stopped never replies.
    public func call<Value: Sendable>(
        within timeout: Duration, _ work: @escaping @Sendable (_ reply: @escaping (Value) -> Void) -> Void
    ) throws(SystemError) -> Value? {
        let replies = try MessageQueue<Value>(capacity: 1)
        post { work { _ = replies.push($0) } }
        return Wait.run(timeout, every: .zero) { replies.takeAll(within: $0.deadline.remaining).first }
    }

    /// Makes `run` return after the handler that runs now. May be called from any thread.
    public func stop() {
        stopped.store(true, ordering: .releasing)
        ring()
    }

    /// True on the loop's thread, and on every thread as long as the loop does not run.
    public var isCurrent: Bool {
        let owner = mailbox.withLock { $0.owner }
        return owner == 0 || owner == clinux_thread_id()
    }

    // MARK: Running

    /// Runs handlers on the calling thread until `stop`. May be run again afterwards.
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

    /// For a loop that will not run again: timers and posted work hold their owners, which hold the loop.
    public func dropWhatWaits() {
        assertOnLoop()
        // Released last: an owner that ends may still cancel or post.
        let dropped = (timers, mailbox.withLock { exchange(&$0.work, with: []) })
        withExtendedLifetime(dropped) { timers = TimerHeap() }
    }

    private var isStopped: Bool { stopped.load(ordering: .acquiring) }

    private func dispatch(_ event: epoll_event) {
        switch Int32(truncatingIfNeeded: event.data.u64) {
        case timer: fireTimers()
        case wake: runPosted()
        case let fd:
            // An earlier handler of this batch may have unwatched it, and another may have its number now.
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
        // Only what was due when we came here: a handler that sets a timer in the past must not starve the
        // rest.
        let now = BootClock.now()
        for number in timers.takeDue(at: now) { timers.takeHandler(number)?() }
    }

    /// Sets the one timerfd to the earliest timer. Each heartbeat puts timers off, and their former times
    /// would wake the thread for nothing.
    private func armTimer() {
        guard let earliest = timers.earliest, earliest != armedFor else { return }
        armedFor = earliest
        // Zero would disarm it; the past fires at once.
        let time = max(Instant(nanoseconds: 1), earliest)
        var setting = itimerspec(it_interval: timespec(), it_value: timespec(time))
        if timerfd_settime(timer, Int32(TFD_TIMER_ABSTIME), &setting, nil) != 0 {
            fatalError(
                "internal error (please report it): the event loop's call of "
                    + "timerfd_settime failed with errno \(errno)")
        }
    }

    private func ring() {
        // Only EAGAIN is possible, when the counter is full: then it rings already.
        _ = eventfd_write(wake, 1)
    }

    private func drain(_ fd: Int32) {
        var counter: UInt64 = 0
        // Nothing to read is fine: the event was for an earlier ring.
        _ = read(fd, &counter, 8)
    }

    private func control(_ operation: Int32, _ fd: Int32, _ interest: Interest, _ serial: UInt32 = 0) {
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

    private static func event(_ fd: Int32, _ interest: Interest, _ serial: UInt32) -> epoll_event {
        var event = epoll_event()
        if interest.contains(.read) { event.events |= EPOLLIN.rawValue | EPOLLRDHUP.rawValue }
        if interest.contains(.write) { event.events |= EPOLLOUT.rawValue }
        event.data.u64 = UInt64(serial) << 32 | UInt64(UInt32(bitPattern: fd))
        return event
    }

    private static func readiness(_ events: UInt32, _ interest: Interest) -> Readiness {
        var ready: Readiness = []
        if events & (EPOLLIN.rawValue | EPOLLRDHUP.rawValue) != 0 { ready.insert(.read) }
        if events & EPOLLOUT.rawValue != 0 { ready.insert(.write) }
        if events & (EPOLLHUP.rawValue | EPOLLERR.rawValue) != 0 {
            ready.insert(.hangup)
            ready.formUnion(Readiness(rawValue: interest.rawValue))
        }
        return ready
    }
}
