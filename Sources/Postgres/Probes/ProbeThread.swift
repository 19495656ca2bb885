internal import Platform
internal import Synchronization

/// One probe at regular times on a thread of its own. One that hangs is waited for and never doubled: nothing
/// else in the agent waits with it.
public final class ProbeThread<Finding: Sendable>: Sendable {
    private struct State {
        var finding: Finding
        var isUnderWay = false
        var isWanted = false
        var isStopped = false
    }

    private let interval: Duration
    private let wantedInterval: Duration
    private let state: Mutex<State>
    /// A push to this queue ends the wait between probes.
    private let bell: MessageQueue<Bool>

    init(every interval: Duration, whileWanted: Duration? = nil, _ finding: Finding) throws(SystemError) {
        self.interval = interval
        wantedInterval = whileWanted ?? interval
        state = Mutex(State(finding: finding))
        bell = try MessageQueue(capacity: 1)
    }

    /// Starts the thread; called once.
    ///
    /// - Parameter probe: one probe, told whether it is wanted to do all that it can, and what was found
    ///   before.
    func start(
        name: String, _ probe: @escaping @Sendable (_ isWanted: Bool, Finding) -> Finding
    ) throws(SystemError) {
        try Thread.start(name: name) { [self] in
            while true {
                let (isStopped, isWanted, before) = state.withLock { state in
                    state.isUnderWay = state.isWanted
                    return (state.isStopped, state.isWanted, state.finding)
                }
                if isStopped { return }
                let next = Deadline.after(isWanted ? wantedInterval : interval)
                let found = probe(isWanted, before)
                state.withLock { state in
                    state.finding = found
                    state.isUnderWay = false
                }
                _ = bell.takeAll(within: next.remaining)
            }
        }.detach()
    }

    /// Ends the thread after its current probe.
    func stop() {
        state.withLock { $0.isStopped = true }
        bell.close()
    }

    /// Whether there is something to probe. From any thread.
    public func want(_ isWanted: Bool) {
        let isNew = state.withLock { state in
            defer { state.isWanted = isWanted }
            return isWanted != state.isWanted
        }
        if isNew { wake() }
    }

    /// Ends the wait for the next probe. From any thread.
    public func wake() {
        // If the queue is full, a wake-up is pending already.
        _ = bell.push(true)
    }

    /// What the newest probe that ended found, and whether one should end by and by. From any thread.
    public var now: (finding: Finding, isExpected: Bool) {
        state.withLock { ($0.finding, $0.isWanted || $0.isUnderWay) }
    }
}
