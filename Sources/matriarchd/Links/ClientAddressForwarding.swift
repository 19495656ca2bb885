import Consensus
import Platform
import Postgres
import Proxy
import Supervision

/// Computes what the proxy needs in order to pass a client's real address on to Postgres. That is: whether
/// the access rules depend on client addresses, which proxy runs on the same node as each server, and the
/// keys that the proxies share.
final class ClientAddressForwarding {
    private let node: any NodeView
    private let accepted: () -> SecurityConfiguration?
    private let proxies: PeerProxyPorts
    private let entry: SocketAddress
    private var revisions: (committed: Int?, accepted: Int?)
    private var derived: (from: ClusterKeys, keys: [ProxyForwardingSettings.Key])?

    /// - Parameter accepted: returns the newest security settings that this node has received from the Raft
    ///   leader, whether or not they are committed.
    init(node: any NodeView, proxies: PeerProxyPorts, accepted: @escaping () -> SecurityConfiguration?) {
        (self.node, self.proxies, self.accepted) = (node, proxies, accepted)
        entry = node.configuration.postgresInstance.aliasEntry
    }

    /// Returns whether the access rules or the keys may have changed since the last call.
    func takeChange() -> Bool {
        let before = revisions
        revisions = (node.document?.security?.revision, accepted()?.revision)
        return revisions != before
    }

    /// The newest security settings whose access rules depend on client addresses; nil if there are none.
    /// Settings that are not yet known to be committed count too. They can arrive in the same heartbeat that
    /// announces the primary, which may already enforce those rules.
    private var security: SecurityConfiguration? {
        [accepted(), node.document?.security].first { $0?.needsClientAddress == true } ?? nil
    }

    /// Returns the settings with which the proxy passes client addresses on, or nil if the access rules do
    /// not depend on client addresses.
    ///
    /// - Parameter resolve: resolves a host and port to the same address that the proxy's routes use.
    func settings(resolve: (_ host: String, _ port: Int) -> SocketAddress?) -> ProxyForwardingSettings? {
        guard let document = node.document, let security else { return nil }
        let me = node.me
        let own = document.member(me).flatMap { $0.kind == .data ? $0 : nil }
        return ProxyForwardingSettings(
            node: me.name, server: own.flatMap { resolve($0.address, $0.postgresPort) },
            entry: own == nil ? nil : entry, keys: keys(from: security.keys))
    }

    /// Adds to `route` the name of the member whose Postgres listens at `host` and `port`, and the address of
    /// that member's proxy.
    func complete(_ route: inout ProxyRoute, host: String, port: Int, standby: Member?) {
        guard let document = node.document else { return }
        route.keepsAddresses = security != nil
        // The expected member is tried first, because a member that is leaving may have the same address as
        // its replacement.
        let likely = standby ?? document.primary.flatMap { document.member($0.member) }
        let isThere = { (member: Member) in member.address == host && member.postgresPort == port }
        guard
            let member = likely.flatMap({ isThere($0) ? $0 : nil }) ?? document.members.first(where: isThere)
        else { return }
        route.member = member.id.name
        let proxyPort = member.id == node.me ? 0 : proxies.port(of: member.id)
        route.proxy = proxyPort == 0 ? nil : route.target.address.withPort(UInt16(clamping: proxyPort))
    }

    private func keys(from cluster: ClusterKeys) -> [ProxyForwardingSettings.Key] {
        if let derived, derived.from == cluster { return derived.keys }
        let valid = [cluster.current] + cluster.former.prefix(cluster.isFormerValid ? 1 : 0)
        let keys = valid.compactMap(ProxyForwardingSettings.Key.init(derivedFrom:))
        derived = (cluster, keys)
        return keys
    }
}
