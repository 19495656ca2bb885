import Consensus
import Platform
import Proxy
import Supervision

/// Records an event that says how many client sessions this node's proxy has moved to a new primary, and how
/// many it had to terminate.
final class MovedSessionReporter {
    private let node: any NodeView
    private var counted: (moved: UInt64, ended: [SessionObstacle: UInt64])?
    private var isCounting = false
    var tell: (EventKind, EventRecord.Level, String) -> Void = { _, _, _ in }

    init(node: any NodeView) { self.node = node }

    /// Returns true if the caller should fetch the proxy's counters now, because there is no baseline yet and
    /// no fetch is in progress. Without a baseline, the sessions of the first switchover could not be
    /// counted.
    func takeTurnToCount() -> Bool {
        node.document?.keepsSessions == true && counted == nil && !exchange(&isCounting, with: true)
    }

    /// Compares the proxy's counters with the previous sample, and records an event if sessions have moved or
    /// ended. A sample is ignored while sessions are still moving.
    func note(_ state: ProxyState?) {
        isCounting = false
        guard let state, state.moving == 0 else { return }
        defer { counted = (state.moved, state.ended) }
        guard let counted else { return }
        // The counters restart from zero when the proxy restarts, so a value below the previous one is itself
        // the increase.
        let growth = { (now: UInt64, before: UInt64) in now >= before ? now - before : now }
        var ended = state.ended
        for (obstacle, count) in ended { ended[obstacle] = growth(count, counted.ended[obstacle] ?? 0) }
        ended = ended.filter { $0.value > 0 }
        let (moved, lost) = (growth(state.moved, counted.moved), ended.values.reduce(0, +))
        guard moved + lost > 0 else { return }
        let reasons = lost == 0 ? "" : ", and \(lost) ended (\(SessionObstacle.listed(ended)))"
        tell(
            .sessionsMoved, lost == 0 ? .notice : .warning,
            "sessions through the proxy on \(node.me): \(moved) moved to the new primary\(reasons)")
    }
}
