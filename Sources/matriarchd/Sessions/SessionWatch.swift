import Consensus
import Platform
import Postgres
import Proxy
import Supervision

/// Gives this node's proxy the servers' keys while it terminates TLS, and records what became of the sessions
/// that it keeps.
final class SessionWatch {
    private let node: any NodeView
    private let loop: EventLoop
    private let limit = BackgroundJob.Limit(1)
    /// What the keys were last written for; `isOn` is nil before the first look.
    private var written: (isOn: Bool?, committed: Int?, accepted: Int?)
    private var keepsSessions = false
    private var failure: String?
    private var counted: (moved: UInt64, ended: [SessionObstacle: UInt64])?
    private var isCounting = false
    var tell: (EventKind, EventRecord.Level, String) -> Void = { _, _, _ in }

    init(node: any NodeView, loop: EventLoop) { (self.node, self.loop) = (node, loop) }

    /// The agent calls this after every step of the node.
    ///
    /// - Parameter accepted: the security part of the newest document, committed or not.
    func follow(_ document: ClusterDocument?, accepted: Security?) {
        guard let document, !limit.isReached else { return }
        keepsSessions = document.keepsSessions
        let isOn = keepsSessions || document.terminatesTLS
        let wanted = (
            Optional(isOn), isOn ? document.security?.revision : nil, isOn ? accepted?.revision : nil
        )
        guard wanted != written else { return }
        written = wanted
        let instance = node.configuration.postgresInstance
        let keys =
            isOn ? SessionKeys(instance, document: document, accepted: accepted, member: node.me.name) : nil
        BackgroundJob("session-keys", on: loop).run(limit: limit) {
            try keys?.write() ?? SessionKeys.remove(of: instance)
        } then: { [weak self] result in
            let text = result.map { _ in String?.none }.get {
                "the proxy may be unable to terminate TLS or to keep TLS sessions, because its file of "
                    + "private keys (session-keys) can't be updated: \($0)"
            }
            if let text, text != self?.failure { self?.tell(.certificate, .warning, text) }
            self?.failure = text
        }
    }

    /// Whether to sample the proxy now: the first switchover must find a sample to count from.
    func takeTurnToCount() -> Bool {
        keepsSessions && counted == nil && !exchange(&isCounting, with: true)
    }

    /// Takes each sample of the proxy's counters.
    func note(_ state: ProxyState?) {
        isCounting = false
        guard let state, state.moving == 0 else { return }
        // An operator's key may have changed on disk.
        if written.isOn == true { written.isOn = nil }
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
