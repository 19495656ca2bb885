import Config
import Consensus
import Platform
import Proxy
import Supervision

/// Tracks the ports on which the other members' proxies listen. Each member configures its own port, so this
/// class asks the members' agents.
final class PeerProxyPorts {
    /// The interval at which each member is asked for its port. A primary that has never answered is asked at
    /// the shorter interval `retry`.
    private static let refresh = Duration.seconds(5)
    private static let retry = Duration.milliseconds(500)

    private let node: any NodeView
    private let peers: PeerRequestDispatcher
    private var known: [MemberID: (port: Int, at: Instant)] = [:]
    private var askedAt: [MemberID: Instant] = [:]

    init(node: any NodeView, peers: PeerRequestDispatcher) {
        self.node = node
        self.peers = peers
    }

    /// Returns the addresses of the other members' proxies, and asks the members again where that is due. The
    /// agent calls this for each routing update, which keeps the ports current.
    ///
    /// - Returns: nil if there is no primary, or if the primary's agent has not answered recently.
    func list() -> [(host: String, port: Int)]? {
        guard let document = node.document, let primary = document.primary?.member else { return nil }
        let (me, now) = (node.me, BootClock.now())
        let others = document.members.filter { $0.id != me }
        for member in others.map(\.id) {
            let pause = member == primary && known[member] == nil ? Self.retry : Self.refresh
            guard now - askedAt[member, default: .distantPast] >= pause else { continue }
            askedAt[member] = now
            peers.ask(member, ProxyQuestion(epoch: 0, .port).text) { [weak self] text in
                if case .port(let port) = ProxyAnswer(text) { self?.known[member] = (port, BootClock.now()) }
            }
        }
        guard primary == me || known[primary].map({ now - $0.at < Self.refresh * 3 }) == true else {
            return nil
        }
        return others.map { ($0.address, port(of: $0.id)) }.filter { $0.1 != 0 }
    }

    /// Returns the port of another member's proxy, or 0 if that member has no proxy. Until the member has
    /// answered, its port is assumed to be the same as this node's.
    func port(of member: MemberID) -> Int { known[member]?.port ?? node.configuration.peerProxyPort }
}

extension Configuration {
    /// The port on which this node's proxy accepts connections from other proxies; 0 if the proxy is turned
    /// off.
    var peerProxyPort: Int { [proxyPort, proxyReadonlyPort].first { $0 != 0 } ?? 0 }
}
