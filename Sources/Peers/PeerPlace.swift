/// One address at which a peer is looked for, and what came of it.
public struct PeerPlace: Equatable, Sendable {
    public var endpoint: Endpoint
    /// Who answers there.
    public var peer: String?
    /// Why nobody does; nil also while the first attempt is under way.
    public var failure: PeerFailure?
}

/// Why the last attempt to reach a peer failed.
public enum PeerFailure: Equatable, Sendable, CustomStringConvertible {
    /// Its name leads nowhere.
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
    /// Where one of those that `setPeers` asked for is looked for. Our own addresses are left out; so none is
    /// left of a group that has no others yet.
    public func places(of target: PeerTarget) -> [PeerPlace] {
        var endpoints = [target.endpoint]
        if target.isGroup, let group = groups[target.endpoint] {
            if group.members.isEmpty {
                let failure = group.failure.map(PeerFailure.noAddress)
                return [PeerPlace(endpoint: group.endpoint, failure: failure)]
            }
            endpoints = group.members
        }
        return endpoints.compactMap { dialers[$0] }.filter { $0.standing != .oneself }.map { dialer in
            var place = PeerPlace(endpoint: dialer.endpoint, peer: dialer.link?.peer?.name)
            if case .duplicate(let peer) = dialer.standing { place.peer = peer.name }
            if place.peer == nil { place.failure = dialer.failure }
            return place
        }
    }
}
