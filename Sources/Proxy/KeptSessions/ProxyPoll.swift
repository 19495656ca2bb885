internal import Platform

/// Polls this proxy and the other members' proxies until none of them reports a given condition, or until a
/// timeout.
///
/// The condition is named by a fake cancel key. `UnreadTLSConnectionCounter.key` asks for TLS connections
/// that may carry a cancel request. The key of a `ConnectionSlots.ConnectionLimitScope` asks for sessions
/// that are between two servers. Polling stops when this object is deallocated. The object may be used only
/// on its worker's thread.
final class ProxyPoll {
    private unowned let worker: RelayWorker
    private let key: [UInt8]
    private let interval: Duration
    private let deadline: Deadline
    private let done: (_ isClear: Bool) -> Void
    private var left: Int
    private var isClear = true

    /// Starts to poll for `key`.
    ///
    /// - Parameter done: Called once, and never before this initializer returns. Its argument is false if a
    ///   proxy still reported the condition at the timeout.
    init(
        for key: [UInt8], on worker: RelayWorker, every interval: Duration, within time: Duration,
        _ done: @escaping (_ isClear: Bool) -> Void
    ) {
        let peers = worker.keeper.peerProxies
        (self.key, self.interval) = (key, interval)
        (self.worker, self.done, deadline, left) = (worker, done, BootClock.now() + time, peers.count + 1)
        for peer in peers { ask(peer) }
        worker.loop.at(.zero) { [weak self] in self?.ask(nil) }
    }

    /// Asks the proxy at the address `peer` for the key, or asks this proxy if `peer` is nil.
    private func ask(_ peer: SocketAddress?) {
        guard let peer else { return handle(isFound: worker.cancelHandler.finds(key), by: nil) }
        worker.lookUp(key, at: peer, within: ProxyLimits.screeningAnswer) { [weak self] in
            self?.handle(isFound: $0 != nil, by: peer)
        }
    }

    private func handle(isFound: Bool, by peer: SocketAddress?) {
        if isFound, !deadline.isPast {
            worker.loop.after(interval) { [weak self] in self?.ask(peer) }
            return
        }
        (left, isClear) = (left - 1, isClear && !isFound)
        if left == 0 { done(isClear) }
    }
}

extension CancelHandler {
    /// Returns this proxy's answer to a `ProxyPoll`: whether the condition that `key` stands for is true
    /// here. It may be called from any thread.
    func finds(_ key: [UInt8]) -> Bool {
        if key == UnreadTLSConnectionCounter.key { return !unread.isEmpty }
        return ConnectionSlots.ConnectionLimitScope(key: key).map(slots.awaitAbsent) ?? false
    }
}
