import Platform

@testable import Peers

/// A snapshot of a network's links.
struct PeerCounts: Equatable {
    var outgoing: Int
    var incoming: Int
    /// Incoming links that have not said who they are.
    var strangers: Int
    var queuedFrames: Int
    /// Frames that the present links have lost because a queue was full.
    var droppedFrames: UInt64
}

extension PeerNetwork {
    var counts: PeerCounts {
        PeerCounts(
            outgoing: reachable.count, incoming: incomingLinks.count, strangers: pendingIncomingLinks.count,
            queuedFrames: links.reduce(0) { $0 + $1.queue.count },
            droppedFrames: links.reduce(0) { $0 + $1.queue.dropped })
    }

    var listeningPort: UInt16? { listeners.first.flatMap { Sockets.localAddress($0)?.port } }
}
