import Glibc
import Platform
import TestSupport
import Testing

@testable import Proxy

/// What goes in at one end comes out at the other, whatever the ends do.
struct RelayingTests {
    private func session() throws -> (proxy: RunningProxy, client: Wire, server: Wire) {
        let proxy = try RunningProxy()
        let backend = try Backend()
        try proxy.route(backend)
        let client = try proxy.connect()
        try client.send(Packet.startup())
        let server = try backend.accept()
        _ = try server.receive(Packet.startup().count)
        return (proxy, client, server)
    }

    @Test func eachSideMayEndItsDirectionAloneAndStillHears() throws {
        let (proxy, client, server) = try session()
        try client.send([1])
        client.shutdownWriting()
        #expect(try server.receiveToEnd() == [1])
        #expect(client.isQuiet(milliseconds: 50))
        try server.send([2, 3])
        #expect(try client.receive(2) == [2, 3])
        server.close()
        #expect(try client.receiveToEnd() == [])
        try waitUntil("the session is gone") { try proxy.state().sessions == 0 }
    }

    /// Piece by piece, so that the proxy reads it dry each time and rests.
    @Test func aBulkStreamComesToItsEndInEitherDirection() throws {
        let (proxy, client, server) = try session()
        for (source, sink) in [(server, client), (client, server), (server, client)] {
            for number in 0..<ProxyLimits.bulkBytes / ProxyLimits.bulkPieceBytes + 20 {
                let piece = [UInt8](repeating: UInt8(number % 251), count: ProxyLimits.bulkPieceBytes)
                try source.send(piece)
                try #require(try sink.receive(piece.count) == piece)
            }
        }
        server.close()
        #expect(try client.receiveToEnd() == [])
        try waitUntil("the session is gone") { try proxy.state().sessions == 0 }
    }

    @Test func lastWordsBeforeACloseArrive() throws {
        let (proxy, client, server) = try session()
        let words = [UInt8](repeating: 7, count: 3_000_000)
        let writer = try Thread.start(name: "server") {
            try? server.send(words)
            server.close()
        }
        #expect(try client.receiveToEnd() == words)
        writer.join()
        client.close()
        try waitUntil("the session is gone") { try proxy.state().sessions == 0 }
    }

    /// A pool may not look at an idle connection for hours.
    @Test func aSessionEndsAfterItsServerThoughTheClientDoesNotClose() throws {
        let (proxy, client, server) = try session()
        try server.send([1])
        server.close()
        try waitUntil("the session is gone") { try proxy.state().sessions == 0 }
        #expect(try client.receiveToEnd() == [1])
    }

    /// Keepalive does not ask while something waits to be acknowledged.
    @Test(.requiresRoot, arguments: [false, true])
    func aServerThatIsGoneIsNoticed(amidAQuestion: Bool) throws {
        let network = try OwnNetwork()
        defer { #expect(throws: Never.self) { try network.leave() } }
        let proxy = try RunningProxy()
        let backend = try Backend()
        try proxy.route(backend, forSeconds: 600, cutAfter: 5)
        let client = try proxy.connectLocally()
        try client.send(Packet.startup())
        let server = try backend.accept()
        _ = try server.receive(Packet.startup().count)
        try server.send([9])
        #expect(try client.receive(1) == [9])
        try network.setLoopback(up: false)
        if amidAQuestion { try client.send([1]) }
        #expect(try client.receiveToEnd() == [])
    }

    @Test func aClientIsAskedWhetherItIsStillThere() throws {
        let (proxy, client, server) = try session()
        let ours = (0..<Int32(32768)).filter { Sockets.peerAddress($0) == Sockets.localAddress(client.fd) }
        let accepted = try #require(ours.first)
        for (level, name, value) in [(SOL_SOCKET, SO_KEEPALIVE, 1), (Int32(IPPROTO_TCP), TCP_KEEPIDLE, 5)] {
            var (found, length) = (Int32(0), socklen_t(4))
            #expect(getsockopt(accepted, level, name, &found, &length) == 0 && found == value)
        }
        withExtendedLifetime((proxy, server)) {}
    }

    @Test func aClientThatVanishesTakesItsServerConnectionAlong() throws {
        let (proxy, client, server) = try session()
        client.close()
        #expect(try server.receiveToEnd() == [])
        server.close()
        try waitUntil("the session is gone") { try proxy.state().sessions == 0 }
    }

    @Test func manySessionsAtOnceKeepTheirBytesApart() throws {
        let proxy = try RunningProxy()
        let backend = try Backend()
        try proxy.route(backend)
        var pairs: [(client: Wire, server: Wire)] = []
        for number in 0..<100 {
            let client = try proxy.connect()
            try client.send(Packet.startup([("user", "u\(1000 + number)")]))
            pairs.append((client, try backend.accept()))
        }
        for (number, pair) in pairs.enumerated() {
            let startup = Packet.startup([("user", "u\(1000 + number)")])
            #expect(try pair.server.receive(startup.count) == startup)
            try pair.server.send([UInt8(number)])
        }
        for (number, pair) in pairs.enumerated() { #expect(try pair.client.receive(1) == [UInt8(number)]) }
    }
}
