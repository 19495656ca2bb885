import Consensus
import Peers
import Platform
import Supervision

/// Encodes messages (`PeerMessage`) and sends them to other agents.
final class EnvelopeSender {
    private let node: any NodeView
    private let network: PeerNetwork
    /// The last message and its encoding. The same heartbeat goes to every peer, so this cache saves encoding
    /// it again for each.
    private var lastSent: (envelope: PeerMessage, frame: [UInt8])?
    /// The last heartbeat or vote request for each peer in `network.urgentPeers`, by peer name. These are the
    /// voters, while the leader's lease is running out. The message is resent as soon as the peer reconnects,
    /// so that the peer need not wait for the next one.
    private var urgent: [String: [UInt8]] = [:]

    init(node: any NodeView, network: PeerNetwork) {
        self.node = node
        self.network = network
    }

    func linked(to peer: String) {
        guard let frame = urgent.removeValue(forKey: peer), network.urgentPeers.contains(peer) else { return }
        network.send(frame, to: .name(peer))
    }

    func send(_ envelope: PeerMessage, to destination: MessageDestination) {
        var envelope = envelope
        envelope.life = node.stateSequence
        if lastSent?.envelope != envelope {
            do { lastSent = (envelope, try EnvelopeCodec.encode(envelope)) } catch {
                Log.error("a message to a peer can't be sent: \(error)")
                return
            }
        }
        guard let frame = lastSent?.frame else { return }
        switch destination {
        case .member(let member):
            switch envelope.body {
            case .consensus(.append), .consensus(.preVote), .consensus(.vote):
                urgent[member.name] = network.urgentPeers.contains(member.name) ? frame : nil
            default: break
            }
            network.send(frame, to: .name(member.name), coalescing: envelope.coalescing)
        case .channel(let channel):
            network.answer(frame, on: ConnectionID(channel), coalescing: envelope.coalescing)
        case .everyone: network.sendToAll(frame, coalescing: envelope.coalescing)
        }
    }
}

extension Supervision.PeerAddress {
    /// The prefix that marks a host as standing for all addresses of a DNS name, as in `dns:NAME` in the
    /// `peers` setting.
    static let groupPrefix = "dns:"

    /// This address, converted to the type that `PeerNetwork` uses.
    var target: PeerTarget {
        let isGroup = host.hasPrefix(Self.groupPrefix)
        return PeerTarget(
            name: member?.name, host: isGroup ? String(host.dropFirst(Self.groupPrefix.count)) : host,
            port: UInt16(clamping: port), isGroup: isGroup)
    }
}

extension Endpoint {
    /// This endpoint, converted to the type that `Node` uses.
    var peerAddress: Supervision.PeerAddress {
        Supervision.PeerAddress(member: nil, host: host, port: Int(port))
    }
}
