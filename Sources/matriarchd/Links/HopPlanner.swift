import Consensus
import Platform
import Postgres
import Proxy
import Supervision

/// Tells the proxy what it needs to bring a client's address to Postgres: whether the access rules ask for
/// that, which proxy is beside a server, and the keys.
final class HopPlanner {
    private let node: any NodeView
    private let accepted: () -> Security?
    private let proxies: PeerProxies
    private let entry: SocketAddress
    private var revisions: (committed: Int?, accepted: Int?)
    private var derived: (from: ClusterKeys, keys: [HopSettings.Key])?

    /// - Parameter accepted: the security part of the newest document, committed or not.
    init(node: any NodeView, proxies: PeerProxies, accepted: @escaping () -> Security?) {
        (self.node, self.proxies, self.accepted) = (node, proxies, accepted)
        entry = node.configuration.postgresInstance.aliasEntry
    }

    /// Whether the rules or the keys may have changed since the last call.
    func takeChange() -> Bool {
        let before = revisions
        revisions = (node.document?.security?.revision, accepted()?.revision)
        return revisions != before
    }

    /// The newest security part that needs addresses. One that is only accepted counts: the heartbeat that
    /// opens a route brings it along, and the primary may have its rules in force by then.
    private var security: Security? {
        [accepted(), node.document?.security].first { $0?.needsClientAddress == true } ?? nil
    }

    /// - Parameter resolve: gives the addresses that the routes have.
    /// - Returns: nil unless the access rules depend on addresses.
    func settings(resolve: (_ host: String, _ port: Int) -> SocketAddress?) -> HopSettings? {
        guard let document = node.document, let security else { return nil }
        let me = node.me
        let own = document.member(me).flatMap { $0.kind == .data ? $0 : nil }
        return HopSettings(
            node: me.name, server: own.flatMap { resolve($0.address, $0.postgresPort) },
            entry: own == nil ? nil : entry, keys: keys(from: security.keys))
    }

    /// Adds the member and the proxy of the server at `host` and `port`.
    func complete(_ route: inout ProxyRoute, host: String, port: Int, standby: Member?) {
        guard let document = node.document else { return }
        route.keepsAddresses = security != nil
        // A member that is leaving may have the address of the one that replaces it.
        let likely = standby ?? document.primary.flatMap { document.member($0.member) }
        let isThere = { (member: Member) in member.address == host && member.postgresPort == port }
        guard
            let member = likely.flatMap({ isThere($0) ? $0 : nil }) ?? document.members.first(where: isThere)
        else { return }
        route.member = member.id.name
        let proxyPort = member.id == node.me ? 0 : proxies.port(of: member.id)
        route.proxy = proxyPort == 0 ? nil : route.target.address.withPort(UInt16(clamping: proxyPort))
    }

    private func keys(from cluster: ClusterKeys) -> [HopSettings.Key] {
        if let derived, derived.from == cluster { return derived.keys }
        let valid = [cluster.current] + cluster.former.prefix(cluster.isFormerValid ? 1 : 0)
        let keys = valid.compactMap(HopSettings.Key.init(derivedFrom:))
        derived = (cluster, keys)
        return keys
    }
}
