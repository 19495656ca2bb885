import Consensus
import Supervision

/// What an agent learns from the greetings on its links, as the daemon's `PeerNetwork` tells it.
extension Agent {
    /// Only a world with clones has two agents under one name.
    private var hasNamesakes: Bool {
        let world = machine.world
        return !world.options.hasSecondSite && (world.main != nil || !world.neighbours.isEmpty)
    }

    /// The machines to which this agent has an open link, or can greet.
    private var greeted: [(address: PeerAddress, peer: Machine)] {
        links.compactMap { link in
            guard let peer = machine.world.machine(at: link.host), peer !== machine,
                peer.agent.process.isAlive,
                machine.world.network.connects(machine.index, peer.index, .agents)
            else { return nil }
            return (link, peer)
        }
    }

    /// See `SenderConnectionInfo.links`.
    func links(to sender: Sender) -> [(address: PeerAddress, agent: BootNonce)] {
        guard hasNamesakes else { return [] }
        return greeted.filter { $0.peer.agent.durable.instance == sender.instance }.map {
            ($0, $1.agent.nonce)
        }
    }

    /// A refused link is dialled again and again. Both of its ends learn who the other is.
    func meetNamesakes() {
        guard hasNamesakes else { return }
        for (address, peer) in greeted
        where peer.agent.durable.instance == durable.instance && peer.agent.process.isRunning {
            peer.agent.feed(.metNamesake(nonce, machine.linkOrigin, dialled: nil))
            feed(.metNamesake(peer.agent.nonce, peer.linkOrigin, dialled: address))
        }
    }
}

extension Machine {
    var linkOrigin: SenderConnectionInfo {
        let declared = PeerAddress(member: nil, host: settings.member.address, port: settings.member.peerPort)
        return SenderConnectionInfo(declared: declared, host: address)
    }
}
