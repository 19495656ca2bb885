import Consensus
import Platform
import Proxy
import Supervision

/// Records what became of the sessions that this node's proxy keeps.
final class SessionWatch {
    private let node: any NodeView
    private var counted: (moved: UInt64, ended: [SessionObstacle: UInt64])?
    private var isCounting = false
    var tell: (EventKind, EventRecord.Level, String) -> Void = { _, _, _ in }

    init(node: any NodeView) { self.node = node }

    /// Whether to sample the proxy now: the first switchover must find a sample to count from.
    func takeTurnToCount() -> Bool {
        node.document?.keepsSessions == true && counted == nil && !exchange(&isCounting, with: true)
    }

    /// Takes each sample of the proxy's counters.
    func note(_ state: ProxyState?) {
        isCounting = false
        guard let state, state.moving == 0 else { return }
        defer { counted = (state.moved, state.ended) }
        guard let counted else { return }
        // The counters begin anew with the proxy.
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
