/// The size limits, timeouts and rate limits for links, which are the TLS connections between agents.
public struct PeerLimits: Equatable, Sendable {
    /// The maximum size of a frame after the handshake, in bytes. A frame must be able to hold the cluster
    /// document (the cluster's shared state), which is at most 64 KiB plus the overhead of JSON.
    public var frameBytes = 256 * 1024
    /// The maximum number of frames that may be queued on one link while the peer is not reading.
    /// `queuedBytes` limits their total size.
    public var queuedFrames = 64
    public var queuedBytes = 1024 * 1024

    /// The time allowed from establishing the TCP connection until the peer's hello frame arrives.
    public var handshake: Duration = .seconds(3)
    /// The usual timeout for one TCP connection attempt. It is shorter than the one second after which TCP
    /// retransmits a SYN, so that a peer that comes back is found sooner.
    public var connect: Duration = .milliseconds(500)
    /// The longer connect timeout that every eighth attempt uses, so that peers with high latency can be
    /// reached.
    public var patientConnect: Duration = .milliseconds(1500)
    /// The interval between connection attempts to a nearby peer that is listed in `PeerNetwork.urgentPeers`.
    public var urgentRetry: Duration = .milliseconds(100)
    /// The initial delay before a lost or failed link is retried. The delay doubles after each failure, up to
    /// `longestRetry`.
    public var firstRetry: Duration = .milliseconds(50)
    public var longestRetry: Duration = .milliseconds(500)
    /// The delay before a refused link is retried. It is long because a quick retry would probably be refused
    /// again, and both sides log refusals.
    public var refusedRetry: Duration = .seconds(5)
    /// How long a link to a member stays open after its cluster secret has become invalid. The delay lets a
    /// replacement link open first.
    public var replacement: Duration = .seconds(3)
    /// The interval between DNS lookups of a host name. A name that stands for several peers (`dns:name`) is
    /// looked up regularly. The name of a single peer is looked up only while that peer is unreachable.
    public var lookup: Duration = .seconds(5)
    /// How long sent data may remain unacknowledged before the kernel closes the link (TCP_USER_TIMEOUT).
    /// After many lost packets TCP retransmits only rarely, so a new connection recovers faster.
    public var unacknowledged: Duration = .milliseconds(1500)

    /// The maximum number of incoming links that have not completed the handshake. `strangersPerAddress` is
    /// the same limit for each source address. At either limit, the oldest such link is closed to make room,
    /// because a genuine peer completes the handshake in milliseconds.
    public var strangers = 32
    public var strangersPerAddress = 8
    /// The maximum number of connections that are accepted per second, from all sources together. Further
    /// connections wait in the kernel's queue, so that a flood cannot keep the event loop from its other
    /// work.
    public var acceptsPerSecond = 2000
    /// The maximum number of TLS handshakes per second on incoming connections. A handshake costs about a
    /// hundred times as much as accepting a connection. The limit applies separately to the addresses of
    /// known peers and to all other addresses. Excess connections are closed immediately, so that peers do
    /// not wait behind a flood.
    public var greetingsPerSecond = 200
    /// The maximum number of incoming links that have completed the handshake. Further links are refused.
    public var guests = 64
    /// The maximum number of addresses that are used from one `dns:name` entry of the `peers` setting.
    public var groupAddresses = 16

    /// The interval for rate-limiting the log of refused links. In each interval, at most one refusal is
    /// logged for each address and reason, and the total is limited too.
    public var refusalLog: Duration = .seconds(60)

    public init() {}
}
