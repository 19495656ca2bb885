internal import CLinux
internal import Glibc
internal import Synchronization

/// A bounded queue for passing values between threads. Producers never block: `push` fails if the queue is
/// full.
public final class MessageQueue<Element: Sendable>: Sendable {
    private struct State {
        var waiting: [Element] = []
        var closed = false
    }

    private let capacity: Int
    private let state = Mutex(State())
    /// An eventfd that is signalled when an element is added or the queue is closed. Consumers sleep on this
    /// descriptor while the queue is empty.
    private let bell: Int32

    public init(capacity: Int) throws(SystemError) {
        self.capacity = capacity
        bell = try system("eventfd") { eventfd(0, Int32(EFD_CLOEXEC) | Int32(EFD_NONBLOCK)) }
    }

    deinit { Glibc.close(bell) }

    /// Adds an element to the end of the queue.
    ///
    /// - Returns: False if the queue is full or closed, in which case the element is dropped.
    public func push(_ element: Element) -> Bool {
        let accepted = state.withLock { state in
            if state.closed || state.waiting.count >= capacity { return false }
            state.waiting.append(element)
            return true
        }
        if accepted { _ = eventfd_write(bell, 1) }
        return accepted
    }

    /// Blocks until the queue has elements, then removes and returns all of them in order. The result is
    /// empty only if the queue is closed and has no elements left.
    public func takeAll() -> [Element] {
        while true {
            let (taken, closed) = state.withLock { (exchange(&$0.waiting, with: []), $0.closed) }
            if !taken.isEmpty || closed { return taken }
            waitForBell()
        }
    }

    /// Removes and returns all elements, waiting up to `timeout` if the queue is empty. The result is empty
    /// if no element arrived, or if the queue is closed and has no elements left.
    public func takeAll(within timeout: Duration) -> [Element] {
        let taken = takeWaiting()
        if !taken.isEmpty { return taken }
        waitForBell(until: .after(timeout))
        return takeWaiting()
    }

    private func takeWaiting() -> [Element] { state.withLock { exchange(&$0.waiting, with: []) } }

    /// Closes the queue. Further calls of `push` fail, and `takeAll` returns an empty array once the
    /// remaining elements are consumed.
    public func close() {
        state.withLock { $0.closed = true }
        _ = eventfd_write(bell, 1)
    }

    private func waitForBell(until deadline: Deadline = .never) {
        var wait = pollfd(fd: bell, events: Int16(POLLIN), revents: 0)
        _ = poll(&wait, 1, deadline.pollTimeout)
        var counter: UInt64 = 0
        // The read fails if another consumer has already reset the eventfd. That is harmless, because the
        // caller checks the queue again in any case.
        _ = read(bell, &counter, 8)
    }
}
