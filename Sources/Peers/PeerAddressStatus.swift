/// The connection status of one address at which this agent tries to reach a peer.
public struct PeerAddressStatus: Equatable, Sendable {
    public var endpoint: Endpoint
    /// The node name of the peer that is connected at this address, or nil if none is connected.
    public var peer: String?
    /// The reason why the last connection attempt failed. It is nil while a peer is connected, and during the
    /// first attempt.
    public var failure: PeerFailure?
}

/// The reason why the last attempt to connect to a peer failed.
public enum PeerFailure: Equatable, Sendable, CustomStringConvertible {
    /// The peer's host name could not be resolved.
    case noAddress(String)
    case noAnswer(String)
    case refused(RefusalReason)

    public var description: String {
        switch self {
        case .noAddress(let why), .noAnswer(let why): why
        case .refused(let reason): "\(reason)"
        }
    }
}

extension PeerNetwork {
    /// Returns the connection status of each address of a target that was passed to `setPeers`. This agent's
    /// own addresses are omitted, so the result is empty for a host name that so far resolves only to this
    /// agent.
    public func places(of target: PeerTarget) -> [PeerAddressStatus] {
        var endpoints = [target.endpoint]
        if target.isGroup, let group = groups[target.endpoint] {
            if group.members.isEmpty {
                let failure = group.failure.map(PeerFailure.noAddress)
                return [PeerAddressStatus(endpoint: group.endpoint, failure: failure)]
            }
            endpoints = group.members
        }
        return endpoints.compactMap { dialers[$0] }.filter { $0.standing != .oneself }.map { dialer in
            var place = PeerAddressStatus(endpoint: dialer.endpoint, peer: dialer.link?.peer?.name)
            if case .duplicate(let peer) = dialer.standing { place.peer = peer.name }
            if place.peer == nil { place.failure = dialer.failure }
            return place
        }
    }
}
