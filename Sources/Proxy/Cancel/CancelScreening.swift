internal import Platform
internal import Synchronization

/// The TLS connections of this proxy that had to wait for a primary, and whose first packet is not dealt with
/// yet. Each may carry the cancel of a held statement.
final class UnreadConnections: Sendable {
    /// Counts for as long as it lives.
    final class Entry {
        private let all: UnreadConnections

        init(in all: UnreadConnections) {
            self.all = all
            all.count.add(1, ordering: .sequentiallyConsistent)
        }

        deinit { all.count.subtract(1, ordering: .sequentiallyConsistent) }
    }

    /// No server process has this cancel key. A proxy finds it while it has unread connections.
    static let key = [UInt8](repeating: 0, count: 8)

    private let count = Atomic<Int>(0)

    var isEmpty: Bool { count.load(ordering: .sequentiallyConsistent) == 0 }
}

/// Waits until no proxy has `UnreadConnections`. It stops when it is released. Used on its worker's thread.
final class CancelScreening {
    private unowned let worker: Worker
    private let deadline: Deadline
    private let done: (_ isClear: Bool) -> Void
    private var left: Int
    private var isClear = true

    /// - Parameter done: called once, and never before this returns.
    init(on worker: Worker, within time: Duration, _ done: @escaping (_ isClear: Bool) -> Void) {
        let peers = worker.keeper.peerProxies
        (self.worker, self.done, deadline, left) = (worker, done, BootClock.now() + time, peers.count + 1)
        for peer in peers { ask(peer) }
        worker.loop.at(.zero) { [weak self] in self?.ask(nil) }
    }

    /// - Parameter peer: nil for this proxy.
    private func ask(_ peer: SocketAddress?) {
        guard let peer else { return take(hasUnread: !worker.cancelHandler.unread.isEmpty, from: nil) }
        worker.lookUp(UnreadConnections.key, at: peer, within: Limit.screeningAnswer) { [weak self] in
            self?.take(hasUnread: $0 != nil, from: peer)
        }
    }

    private func take(hasUnread: Bool, from peer: SocketAddress?) {
        if hasUnread, !deadline.isPast {
            worker.loop.after(Limit.keeperStep) { [weak self] in self?.ask(peer) }
            return
        }
        (left, isClear) = (left - 1, isClear && !hasUnread)
        if left == 0 { done(isClear) }
    }
}
