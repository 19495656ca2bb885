import Platform

/// Runs on a new primary, and makes the proxies hold back all other clients until the sessions that use
/// LISTEN have been restored. Those sessions then miss no notification (docs/internals/sessions.md:
/// Listeners).
final class ListenerBarrier {
    private static let timeout = Duration.seconds(2)
    private static let waitingLimit = 1000

    private let loop: EventLoop
    private var epoch: UInt64
    private var isOpen = true
    private var isRestartExpected = false
    private var timer: TimerID?
    private var arrived: Set<UInt64> = []
    private var waiting: [() -> Void] = []

    /// - Parameter epoch: the epoch (the election term of the promotion) of the newest primary when this
    ///   agent started. The barrier stays open for that epoch, because the previous agent may already have
    ///   let clients in.
    init(loop: EventLoop, after epoch: UInt64) { (self.loop, self.epoch) = (loop, epoch) }

    /// Announces that Postgres is about to restart on the same primary. The barrier then closes again, as it
    /// does for a new primary.
    func expectRestart() { isRestartExpected = true }

    /// Waits until `groups` groups of listening sessions have been restored, or until the timeout. Each
    /// worker thread of a proxy restores one group.
    ///
    /// - Parameters:
    ///   - group: the identifier of the group that the caller has restored; nil if it has no listening
    ///     sessions.
    ///   - passed: called once the barrier is open. Its argument is false if `group` arrived after the
    ///     barrier had opened.
    func pass(_ epoch: UInt64, expecting groups: Int, with group: UInt64?, _ passed: @escaping (Bool) -> Void)
    {
        if exchange(&isRestartExpected, with: false) || epoch > self.epoch {
            (self.epoch, isOpen, arrived, waiting) = (epoch, false, [], [])
            if let timer { loop.cancel(timer) }
            timer = loop.after(Self.timeout) { [weak self] in self?.open() }
        }
        if !isOpen, let group { arrived.insert(group) }
        let isInTime = group.map(arrived.contains) ?? true
        if waiting.count < Self.waitingLimit { waiting.append { passed(isInTime) } }
        if isOpen || arrived.count >= groups { open() }
    }

    private func open() {
        isOpen = true
        for answer in exchange(&waiting, with: []) { answer() }
    }
}
