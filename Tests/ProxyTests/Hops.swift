import Platform
import TestSupport
import Testing

@testable import Proxy

/// What agents tell their proxies while the access rules depend on addresses. The server is that of `pg2`.
enum Hops {
    static let classes = """
        0.0.0.0/0 127.128.0.1
        ::/0 127.128.0.2
        127.0.0.1/32 127.128.0.3
        127.9.0.0/16 127.128.0.4

        """

    static func writeClasses(_ text: String = classes, in directory: TemporaryDirectory) throws {
        try Files.replaceDurably(directory.file("client-classes"), Array(text.utf8))
        try Files.replaceDurably(directory.file("loopback-classes"), [])
    }

    static func settings(_ node: String, _ backend: Backend, keys: [String] = ["aa"])
        -> ProxyForwardingSettings
    {
        ProxyForwardingSettings(
            node: node, server: backend.address, entry: backend.address, keys: keys.map { .init(hex: $0) })
    }

    static func route(
        _ backend: Backend, proxy: SocketAddress?, member: String = "pg2", epoch: UInt64 = 1,
        isOpen: Bool = true, peers: [SocketAddress]? = nil
    ) -> ProxyDirective {
        let minutes = Duration.seconds(120)
        var route = ProxyRoute(
            target: ProxyTarget(epoch: epoch, address: backend.address),
            validUntil: BootClock.now() + (isOpen ? minutes : .zero), cutAfter: minutes)
        (route.keepsAddresses, route.member, route.proxy, route.peerProxies) = (true, member, proxy, peers)
        route.replicationRole = "repluser"
        return .route(route)
    }

    static func clients(in directory: TemporaryDirectory) throws -> [ProxiedClient] {
        let loop = try EventLoop()
        var found: [ProxiedClient]?
        let call = try #require(
            ProxyControlRequest(in: directory.path, on: loop, until: Deadline.after(.seconds(60))))
        call.listClients {
            found = $0
            loop.post { loop.stop() }
        }
        loop.run()
        return try #require(found)
    }
}

extension RunningProxy {
    var address: SocketAddress { .ipv4([127, 0, 0, 1], port: port) }

    func order(_ message: ProxyControlMessage) throws { try directive(message.text) }
}
