internal import Synchronization

/// Counts this proxy's TLS connections that had to wait for a primary, and whose first packet has not been
/// handled yet. Each of them may carry a cancel request for a statement that a proxy is holding back during a
/// switchover.
final class UnreadTLSConnectionCounter: Sendable {
    /// Represents one connection. The connection is counted for as long as this object exists.
    final class CountedConnection {
        private let all: UnreadTLSConnectionCounter

        init(in all: UnreadTLSConnectionCounter) {
            self.all = all
            all.count.add(1, ordering: .sequentiallyConsistent)
        }

        deinit { all.count.subtract(1, ordering: .sequentiallyConsistent) }
    }

    /// A cancel key that no backend can have. A proxy answers a lookup of this key with "found" while it has
    /// unread connections, which lets other proxies poll for them.
    static let key = [UInt8](repeating: 0, count: 8)

    private let count = Atomic<Int>(0)

    var isEmpty: Bool { count.load(ordering: .sequentiallyConsistent) == 0 }
}
