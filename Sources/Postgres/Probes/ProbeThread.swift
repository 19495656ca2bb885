internal import Platform
internal import Synchronization

/// Runs a probe at regular intervals on its own thread, and keeps the latest result.
///
/// If a probe hangs, the thread waits for it and does not start a second one. Nothing else in the agent is
/// blocked by the hanging probe.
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
    /// A queue that is used as a wake-up signal. Pushing a value ends the wait between two probes.
    private let bell: MessageQueue<Bool>

    init(every interval: Duration, whileWanted: Duration? = nil, _ finding: Finding) throws(SystemError) {
        self.interval = interval
        wantedInterval = whileWanted ?? interval
        state = Mutex(State(finding: finding))
        bell = try MessageQueue(capacity: 1)
    }

    /// Starts the thread. Call this method only once.
    ///
    /// - Parameter probe: Runs one probe and returns its result. It receives the value that was last passed
    ///   to `want`, and the previous result. It is called even while the probe is not wanted, and may then
    ///   skip some or all of its work.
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

    /// Stops the thread after the current probe has finished.
    func stop() {
        state.withLock { $0.isStopped = true }
        bell.close()
    }

    /// Sets whether there is anything to probe, for example because Postgres is running. A change triggers a
    /// probe at once. Any thread may call this method.
    public func want(_ isWanted: Bool) {
        let isNew = state.withLock { state in
            defer { state.isWanted = isWanted }
            return isWanted != state.isWanted
        }
        if isNew { wake() }
    }

    /// Makes the thread run the next probe without waiting for the interval. Any thread may call this method.
    public func wake() {
        // The result is ignored, because a full queue means that a wake-up is already pending.
        _ = bell.push(true)
    }

    /// The result of the latest finished probe, and whether a new result is expected. A result is expected
    /// while the probe is wanted, and while a wanted probe is still running. Any thread may read this
    /// property.
    public var now: (finding: Finding, isExpected: Bool) {
        state.withLock { ($0.finding, $0.isWanted || $0.isUnderWay) }
    }
}
