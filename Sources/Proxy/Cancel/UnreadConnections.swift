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
