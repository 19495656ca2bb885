/// The identity that this agent presents to other agents in the hello, which is the first frame on every
/// connection.
public struct LocalIdentity: Equatable, Sendable {
    /// The name of the cluster. Agents with different cluster names refuse each other's connections.
    public var clusterName: String
    public var nodeName: String
    /// The persistent ID of this agent's state directory. It distinguishes two machines that claim the same
    /// node name.
    public var instance: String
    /// A random number that is chosen at each start of the agent. It distinguishes a restarted agent from its
    /// previous process.
    public var nonce: UInt64
    public var agentVersion: String
    /// The address at which peers can reach this node. It is sent so that a peer that first connected through
    /// a seed address (an entry of the `peers` setting) can record this node's own address.
    public var advertised: Endpoint?
    /// The versions of the peer protocol that this agent supports: the current version, and the previous
    /// version if there is one.
    public var versions: ClosedRange<UInt8>

    public init(
        clusterName: String, nodeName: String, instance: String, nonce: UInt64, agentVersion: String,
        advertised: Endpoint? = nil, versions: ClosedRange<UInt8> = PeerProtocol.supported
    ) {
        self.clusterName = clusterName
        self.nodeName = nodeName
        self.instance = instance
        self.nonce = nonce
        self.agentVersion = agentVersion
        self.advertised = advertised
        self.versions = versions
    }
}

/// The version numbers of the protocol that agents use with each other.
public enum PeerProtocol {
    /// The newest protocol version. Increase it by one when the meaning of a frame changes, and set `oldest`
    /// to the version just before it. Supporting both versions allows a cluster to be upgraded one node at a
    /// time.
    public static let current: UInt8 = 1
    public static let oldest: UInt8 = 1
    public static var supported: ClosedRange<UInt8> { oldest...current }
}

/// The identity of the agent at the other end of a connection, as stated in that agent's hello frame.
///
/// If the connection is authenticated with the cluster secret, the node name is only a claim: any holder of
/// the secret could claim any name.
public struct PeerIdentity: Hashable, Sendable {
    public var name: String
    public var instance: String
    public var nonce: UInt64
    public var agentVersion: String
    /// The address at which the peer says that it can be reached.
    public var advertised: Endpoint?
    /// The protocol version that both sides use on this connection.
    public var version: UInt8
    /// The fingerprint of the public key in the peer's certificate, or nil if the peer authenticated with the
    /// cluster secret.
    public var keyFingerprint: String?
}

/// A host name or IP address, together with a port.
public struct Endpoint: Hashable, Comparable, Sendable, CustomStringConvertible {
    public var host: String
    public var port: UInt16

    public init(host: String, port: UInt16) {
        self.host = host
        self.port = port
    }

    public var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    public static func < (left: Endpoint, right: Endpoint) -> Bool {
        (left.host, left.port) < (right.host, right.port)
    }
}

/// A peer that this agent should stay connected to.
public struct PeerTarget: Hashable, Sendable {
    /// The node name that the agent at `endpoint` must have. It is nil for a seed address, where the name is
    /// not known until the peer identifies itself.
    public var name: String?
    public var endpoint: Endpoint
    /// Whether each address that the host name resolves to is a separate peer (`dns:name` in the setting
    /// `peers`). If false, all the addresses belong to a single peer.
    public var isGroup: Bool

    public init(name: String? = nil, host: String, port: UInt16, isGroup: Bool = false) {
        self.name = name
        self.endpoint = Endpoint(host: host, port: port)
        self.isGroup = isGroup
    }
}

/// Identifies an incoming connection. A process never reuses an ID.
public struct ConnectionID: Hashable, Sendable, CustomStringConvertible {
    public let number: UInt64

    public init(_ number: UInt64) { self.number = number }

    public var description: String { "incoming \(number)" }
}

/// The connection on which a frame arrived. The answer to a request is sent on the same connection as the
/// request.
public enum FrameRoute: Hashable, Sendable {
    /// A connection that this agent opened to the given endpoint. Frames that arrive on it are answers.
    case outgoing(Endpoint)
    /// A connection that the peer opened. Frames that arrive on it are requests.
    case incoming(ConnectionID)
}

/// Selects the peer to send a request to, either by node name or by endpoint.
public enum PeerSelector: Hashable, Sendable {
    case name(String)
    case endpoint(Endpoint)
}
