internal import Platform

/// Waits until no proxy finds a key that stands for `UnreadConnections`, or for a scope of `ConnectionSlots`.
/// It stops when it is released. Used on its worker's thread.
final class ProxyPoll {
    private unowned let worker: Worker
    private let key: [UInt8]
    private let interval: Duration
    private let deadline: Deadline
    private let done: (_ isClear: Bool) -> Void
    private var left: Int
    private var isClear = true

    /// - Parameter done: called once, and never before this returns.
    init(
        for key: [UInt8], on worker: Worker, every interval: Duration, within time: Duration,
        _ done: @escaping (_ isClear: Bool) -> Void
    ) {
        let peers = worker.keeper.peerProxies
        (self.key, self.interval) = (key, interval)
        (self.worker, self.done, deadline, left) = (worker, done, BootClock.now() + time, peers.count + 1)
        for peer in peers { ask(peer) }
        worker.loop.at(.zero) { [weak self] in self?.ask(nil) }
    }

    /// - Parameter peer: nil for this proxy.
    private func ask(_ peer: SocketAddress?) {
        guard let peer else { return take(isFound: worker.cancelHandler.finds(key), by: nil) }
        worker.lookUp(key, at: peer, within: Limit.screeningAnswer) { [weak self] in
            self?.take(isFound: $0 != nil, by: peer)
        }
    }

    private func take(isFound: Bool, by peer: SocketAddress?) {
        if isFound, !deadline.isPast {
            worker.loop.after(interval) { [weak self] in self?.ask(peer) }
            return
        }
        (left, isClear) = (left - 1, isClear && !isFound)
        if left == 0 { done(isClear) }
    }
}

extension CancelHandler {
    /// This proxy's answer to a `ProxyPoll`. From any thread.
    func finds(_ key: [UInt8]) -> Bool {
        if key == UnreadConnections.key { return !unread.isEmpty }
        return ConnectionSlots.Scope(key: key).map(slots.awaitAbsent) ?? false
    }
}
