import Platform
import TestSupport
import Testing

@testable import Proxy

/// Clients without a primary wait, and are told when that takes too long.
struct HoldingTests {
    @Test func aHeldClientGoesOnWhenAPrimaryIsNamed() throws {
        let proxy = try RunningProxy()
        let backend = try Backend()
        let client = try proxy.connect()
        try client.send(Packet.startup())
        try waitUntil("the client is held") { try proxy.state().held == 1 }
        try proxy.route(backend)
        let server = try backend.accept()
        #expect(try server.receive(Packet.startup().count) == Packet.startup())
        // Should this server hang, the client has all its time for the next.
        #expect(try proxy.state().held == 0)
        try server.send([82, 1, 2, 3])
        #expect(try client.receive(4) == [82, 1, 2, 3])
        let state = try proxy.state()
        #expect(state.sessions == 1)
        #expect(state.epoch == 1)
        #expect(state.holdReason == nil)
    }

    @Test func aStartupInSinglePiecesArrivesWhole() throws {
        let proxy = try RunningProxy()
        let backend = try Backend()
        try proxy.route(backend)
        let client = try proxy.connect()
        for byte in Packet.startup() { try client.send([byte]) }
        let server = try backend.accept()
        #expect(try server.receive(Packet.startup().count) == Packet.startup())
    }

    @Test func afterTheHoldTimeTheClientIsToldInPostgresWords() throws {
        let proxy = try RunningProxy(holdSeconds: 0.3)
        try proxy.directive("hold reason=an election is running")
        let client = try proxy.connect()
        try client.send(Packet.startup())
        let fields = Packet.error(try client.receiveToEnd())
        #expect(fields["C"] == "57P03")
        #expect(fields["M"]?.hasSuffix("an election is running") == true)
        client.close()
        try waitUntil("the session is gone") { try proxy.state().sessions == 0 }
        #expect(try proxy.state().refused == [.noServer: 1])
        #expect(try proxy.state().held == 0)
    }

    @Test func anUpgradeHoldsBeyondTheHoldTimeUntilTheAgentIsGone() throws {
        let proxy = try RunningProxy(holdSeconds: 0.1)
        try proxy.directive(
            ProxyControlMessage.directive(.hold(reason: SpecialHoldReason.patient.rawValue)).text)
        let client = try proxy.connect()
        try client.send(Packet.startup())
        #expect(client.isQuiet(milliseconds: 700))
        proxy.loseAgent()
        #expect(Packet.error(try client.receiveToEnd())["C"] == "57P03")
    }

    @Test func aClientThatWaitsIsRefusedWhenTheSiteStopsTakingWrites() throws {
        let proxy = try RunningProxy(holdSeconds: 3600)
        let client = try proxy.connect()
        try client.send(Packet.startup())
        try waitUntil("the client is held") { try proxy.state().held == 1 }
        try proxy.directive(
            ProxyControlMessage.directive(.hold(reason: SpecialHoldReason.lasting.rawValue)).text)
        #expect(
            Packet.error(try client.receiveToEnd())["M"]?.hasSuffix(SpecialHoldReason.lasting.rawValue)
                == true)
        #expect(try proxy.state().held == 0)
    }

    @Test func aClientThatAsksForEncryptionIsToldAfterTheRefusal() throws {
        let proxy = try RunningProxy(holdSeconds: 0.2)
        let client = try proxy.connect()
        try client.send(Packet.gssRequest)
        #expect(try client.receive(1) == [UInt8(ascii: "N")])
        try client.send(Packet.sslRequest)
        #expect(try client.receive(1) == [UInt8(ascii: "N")])
        try client.send(Packet.startup())
        #expect(Packet.error(try client.receiveToEnd())["C"] == "57P03")
    }

    @Test func moreClientsThanTheLimitAreToldAtOnce() throws {
        let proxy = try RunningProxy(holdLimit: 3)
        let waiting = try (0..<3).map { _ in
            let client = try proxy.connect()
            try client.send(Packet.startup())
            return client
        }
        try waitUntil("three are held") { try proxy.state().held == 3 }
        let fourth = try proxy.connect()
        try fourth.send(Packet.startup())
        let fields = Packet.error(try fourth.receiveToEnd())
        #expect(fields["C"] == "57P03")
        #expect(fields["M"]?.contains("clients that wait for one is full (3 clients)") == true)
        #expect(try proxy.state().held == 3)
        waiting[0].close()
        try waitUntil("a place is free again") { try proxy.state().held == 2 }
    }

    @Test func aPrimaryThatDoesNotListenYetIsTriedAgain() throws {
        let proxy = try RunningProxy()
        // An address that no other test uses, so that its port stays free when it is closed.
        let closed = try Backend(host: "127.77.0.1")
        closed.close()
        try proxy.route(closed)
        let clients = try (0..<5).map { _ in
            let client = try proxy.connect()
            try client.send(Packet.startup())
            return client
        }
        try waitUntil("all are held") { try proxy.state().held == 5 }
        let backend = try Backend(host: closed.host, port: closed.port)
        let servers = try clients.map { _ in try backend.accept() }
        for server in servers { #expect(try server.receive(Packet.startup().count) == Packet.startup()) }
        for client in clients { #expect(client.isQuiet(milliseconds: 0)) }
        for server in servers { try server.send([1]) }
        try waitUntil("nobody is held") { try proxy.state().held == 0 }
    }

    @Test func aServerLostBeforeItsFirstWordIsReplacedUnseen() throws {
        let proxy = try RunningProxy()
        let first = try Backend()
        try proxy.route(first, epoch: 1)
        let client = try proxy.connect()
        try client.send(Packet.sslRequest)
        let lost = try first.accept()
        #expect(try lost.receive(8) == Packet.sslRequest)
        let second = try Backend()
        try proxy.route(second, epoch: 2)
        #expect(try lost.receiveToEnd() == [])
        let server = try second.accept()
        #expect(try server.receive(8) == Packet.sslRequest)
        try server.send([UInt8(ascii: "N")])
        #expect(try client.receive(1) == [UInt8(ascii: "N")])
        try client.send(Packet.startup())
        #expect(try server.receive(Packet.startup().count) == Packet.startup())
    }

    @Test func aPlainClientGoesToAnotherServerUntilTheFirstWord() throws {
        let proxy = try RunningProxy()
        let first = try Backend()
        try proxy.route(first, epoch: 1)
        let client = try proxy.connect()
        try client.send(Packet.startup())
        let lost = try first.accept()
        #expect(try lost.receive(Packet.startup().count) == Packet.startup())
        lost.close()
        // This one hangs until the role moves.
        let frozen = try first.accept()
        #expect(try frozen.receive(Packet.startup().count) == Packet.startup())
        let second = try Backend()
        try proxy.route(second, epoch: 2)
        #expect(try frozen.receiveToEnd() == [])
        let server = try second.accept()
        #expect(try server.receive(Packet.startup().count) == Packet.startup())
        try server.send([9])
        #expect(try client.receive(1) == [9])
        #expect(try proxy.state().cut == 0)
        server.close()
        #expect(try client.receiveToEnd() == [])
        #expect(second.isQuiet(milliseconds: 50))
    }

    @Test func aServerThatClosesTwiceWithoutAWordMeansTheClient() throws {
        let proxy = try RunningProxy()
        let backend = try Backend()
        try proxy.route(backend)
        let client = try proxy.connect()
        try client.send(Packet.startup())
        for _ in 1...2 {
            let server = try backend.accept()
            _ = try server.receive(Packet.startup().count)
            server.close()
        }
        #expect(try client.receiveToEnd() == [])
        #expect(backend.isQuiet(milliseconds: 50))
    }

    /// The server may have done it.
    @Test func whatAClientSaysBeyondItsFirstPacketIsNeverSaidTwice() throws {
        let proxy = try RunningProxy()
        let backend = try Backend()
        try proxy.route(backend)
        let client = try proxy.connect()
        try client.send(Packet.startup() + [1, 2, 3])
        let server = try backend.accept()
        _ = try server.receive(Packet.startup().count + 3)
        server.close()
        #expect(try client.receiveToEnd() == [])
        #expect(backend.isQuiet(milliseconds: 50))
    }

    @Test func aCancelWithoutAPrimaryIsClosed() throws {
        let proxy = try RunningProxy()
        let client = try proxy.connect()
        try client.send(Packet.cancel)
        #expect(try client.receiveToEnd() == [])
    }

    @Test func replicationIsRefusedAlsoBehindARefusedEncryption() throws {
        let proxy = try RunningProxy()
        let backend = try Backend()
        try proxy.route(backend)
        let startup = Packet.startup([("user", "repluser"), ("replication", "true")])
        let plain = try proxy.connect()
        try plain.send(startup)
        let fields = Packet.error(try plain.receiveToEnd())
        #expect(fields["C"] == "0A000")
        #expect(fields["M"]?.contains("replication") == true)

        let asking = try proxy.connect()
        try asking.send(Packet.sslRequest)
        let server = try backend.accept()
        _ = try server.receive(8)
        try server.send([UInt8(ascii: "N")])
        _ = try asking.receive(1)
        try asking.send(startup)
        #expect(Packet.error(try asking.receiveToEnd())["C"] == "0A000")
        #expect(try server.receiveToEnd() == [])
    }

    /// To a server it would come from a member's address.
    @Test func theReplicationRoleIsRefusedAlsoWhenItCameBeforeItWasNamed() throws {
        let proxy = try RunningProxy()
        let backend = try Backend()
        let client = try proxy.connect()
        try client.send(Packet.startup([("user", "the copies"), ("database", "postgres")]))
        try waitUntil("it is held") { try proxy.state().held == 1 }
        var route = ProxyRoute(
            target: ProxyTarget(epoch: 1, address: backend.address),
            validUntil: BootClock.now() + .seconds(60), cutAfter: .zero)
        route.replicationRole = "the copies"
        try proxy.directive(ProxyControlMessage.directive(.route(route)).text)
        #expect(Packet.error(try client.receiveToEnd())["C"] == "0A000")
        #expect(try proxy.state().refused == [.replication: 1])
        #expect(try backend.accept().receiveToEnd() == [])
        let other = try proxy.connect()
        let startup = Packet.startup([("user", "app"), ("database", "the copies")])
        try other.send(startup)
        #expect(try backend.accept().receive(startup.count) == startup)
    }

    @Test func requestsForEncryptionMayComeInPieces() throws {
        let proxy = try RunningProxy()
        let backend = try Backend()
        try proxy.route(backend)
        let client = try proxy.connect()
        try client.send(Array(Packet.gssRequest.prefix(5)))
        #expect(client.isQuiet(milliseconds: 50))
        try client.send(Array(Packet.gssRequest.dropFirst(5) + Packet.sslRequest.prefix(3)))
        #expect(try client.receive(1) == [UInt8(ascii: "N")])
        #expect(backend.isQuiet(milliseconds: 50))
        try client.send(Array(Packet.sslRequest.dropFirst(3)))
        #expect(try backend.accept().receive(8) == Packet.sslRequest)
    }

    @Test func aFloodOfClientsWithoutAPrimaryLeavesNoMoreThanMayWait() throws {
        let proxy = try RunningProxy(holdSeconds: 600, holdLimit: 10)
        var clients = try (0..<200).map { _ in
            let client = try proxy.connect()
            try client.send(Packet.startup())
            return client
        }
        waitUntil("the others are told") { clients.filter { !$0.isQuiet(milliseconds: 0) }.count == 190 }
        clients.removeAll { !$0.isQuiet(milliseconds: 0) }
        try waitUntil("they are gone") { try proxy.state().sessions == 10 }
        #expect(try proxy.state().held == 10)
        #expect(try proxy.state().refused == [.crowded: 190])
    }

    @Test func ofTooManyWhoDoNotFinishTheirFirstPacketTheOldestGoes() throws {
        // Each worker has its own limit.
        let proxy = try RunningProxy(workers: 1)
        let clients = try (0...ProxyLimits.unfinished).map { _ in
            let client = try proxy.connectToRead()
            try client.send([0])
            return client
        }
        #expect(try clients[0].receiveToEnd() == [])
        #expect(clients[1].isQuiet(milliseconds: 50))
        #expect(try proxy.state().refused == [.silent: 1])
    }

    @Test func whoAsksForTheSameEncryptionWithoutEndIsTurnedAwayAndOthersAreServed() throws {
        let proxy = try RunningProxy()
        let backend = try Backend()
        try proxy.route(backend)
        let client = try proxy.connect()
        try client.send(Array(repeatElement(Packet.gssRequest, count: 2048).joined()))
        #expect(try client.receive(1) == [UInt8(ascii: "N")])
        #expect(Packet.error(try client.receiveToEnd())["C"] == "08P01")
        let other = try proxy.connect()
        try other.send(Packet.startup())
        let server = try backend.accept()
        #expect(try server.receive(Packet.startup().count) == Packet.startup())
    }

    @Test func whatFollowsAnEncryptionRequestReachesTheServerOnlyAfterItsAnswer() throws {
        let proxy = try RunningProxy()
        let backend = try Backend()
        try proxy.route(backend)
        let client = try proxy.connect()
        try client.send(Packet.sslRequest + [0x16, 1, 2, 3])
        let server = try backend.accept()
        #expect(try server.receive(8) == Packet.sslRequest)
        #expect(server.isQuiet(milliseconds: 100))
        try server.send([UInt8(ascii: "S")])
        #expect(try client.receive(1) == [UInt8(ascii: "S")])
        #expect(try server.receive(4) == [0x16, 1, 2, 3])
    }

    @Test func garbageIsRefusedAndNeverReachesTheServer() throws {
        let proxy = try RunningProxy()
        let backend = try Backend()
        try proxy.route(backend)
        let client = try proxy.connect()
        try client.send(Array("GET / HTTP/1.0\r\n\r\n".utf8))
        #expect(Packet.error(try client.receiveToEnd())["C"] == "08P01")
        #expect(backend.isQuiet(milliseconds: 50))
    }
}
