import Platform

/// On a new primary: keeps all other clients out until the sessions that listen are back, so that those miss
/// no notification (docs/internals/sessions.md: Listeners).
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

    /// - Parameter epoch: the newest when this agent started. The previous agent may have let clients in.
    init(loop: EventLoop, after epoch: UInt64) { (self.loop, self.epoch) = (loop, epoch) }

    /// The same primary is about to start again, which counts as a new one.
    func expectRestart() { isRestartExpected = true }

    /// - Parameters:
    ///   - group: the asker's listeners, which are restored.
    ///   - passed: called when the barrier is open, with whether that group came before.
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
