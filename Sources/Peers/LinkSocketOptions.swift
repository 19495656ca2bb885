import Glibc
import Platform

/// Sets the TCP options on the sockets that connect agents to each other.
enum LinkSocketOptions {
    // Swift's Glibc module does not export these TCP options. The numbers are from Linux's netinet/tcp.h.
    private static let keepIdle: Int32 = 4
    private static let keepInterval: Int32 = 5
    private static let userTimeout: Int32 = 18
    private static let notSentLowWater: Int32 = 25

    /// How long a connection may be idle before the kernel sends TCP keepalive probes, in seconds.
    static let idleSeconds: Int32 = 5
    /// The limit on unsent bytes in the kernel's socket buffer (TCP_NOTSENT_LOWAT). The limit is small
    /// because a message in the agent's own send queue can still be replaced by a newer one, while a message
    /// in the kernel's buffer cannot.
    static let unsentBytes: Int32 = 32 * 1024

    /// The largest TCP segment on a link. Packets of this size pass through any common tunnel, so the agents
    /// can still agree on what to do when the network drops large packets. See `PacketSizeProbe`.
    static let segmentBytes: Int32 = 960

    static func connect(to address: SocketAddress) throws(SystemError) -> Int32 {
        try Sockets.connect(to: address, segmentBytes: segmentBytes)
    }

    static func prepare(_ socket: Int32, _ limits: PeerLimits) throws(SystemError) {
        try Sockets.set(socket, SOL_SOCKET, SO_KEEPALIVE, 1)
        try Sockets.set(socket, Int32(IPPROTO_TCP), keepIdle, idleSeconds)
        try Sockets.set(socket, Int32(IPPROTO_TCP), keepInterval, 1)
        let unacknowledged = limits.unacknowledged.milliseconds
        try Sockets.set(socket, Int32(IPPROTO_TCP), userTimeout, Int32(clamping: unacknowledged))
        try Sockets.set(socket, Int32(IPPROTO_TCP), notSentLowWater, unsentBytes)
    }
}
