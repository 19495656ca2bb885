import Config
import Consensus
import Platform
import Proxy
import Supervision

/// Knows where the other members' proxies listen. Each member sets its own port, so their agents are asked.
final class PeerProxies {
    /// The interval between questions to a member. It is shorter for a primary that never answered.
    private static let refresh = Duration.seconds(5)
    private static let retry = Duration.milliseconds(500)

    private let node: any NodeView
    private let peers: PeerQuestions
    private var known: [MemberID: (port: Int, at: Instant)] = [:]
    private var askedAt: [MemberID: Instant] = [:]

    init(node: any NodeView, peers: PeerQuestions) {
        self.node = node
        self.peers = peers
    }

    /// Called with each route, which keeps the answers fresh.
    ///
    /// - Returns: nil unless the primary's agent answers.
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

    /// The port of another member's proxy, or this node's until it has answered; 0 when it has none.
    func port(of member: MemberID) -> Int { known[member]?.port ?? node.configuration.peerProxyPort }
}

extension Configuration {
    /// The port on which this node's proxy accepts other proxies; 0 when it has none.
    var peerProxyPort: Int { [proxyPort, proxyReadonlyPort].first { $0 != 0 } ?? 0 }
}
