import Platform
import TestSupport
import Testing

@testable import Proxy

/// Clients of `first` reach the server through `last`, which connects from the alias of their class.
struct HopTests {
    private typealias Ends = (client: Wire, server: Wire)

    private let backend: Backend
    private let first: RunningProxy
    private let last: RunningProxy

    init() throws {
        (backend, first, last) = (try Backend(), try RunningProxy(), try RunningProxy(hasReadPort: false))
        try Hops.writeClasses(in: last.directory)
        try last.order(.hop(Hops.settings("pg2", backend)))
        try last.order(.directive(Hops.route(backend, proxy: nil)))
        try lead(first, to: last.address)
    }

    private func lead(_ proxy: RunningProxy, to other: SocketAddress?, keys: [String] = ["aa"]) throws {
        try proxy.order(.hop(Hops.settings("pg1", backend, keys: keys)))
        try proxy.order(.directive(Hops.route(backend, proxy: other)))
    }

    private func begin(at port: UInt16, from host: String = "127.9.0.1") throws -> Wire {
        let client = try Wire.connect(port: port, from: host)
        try client.send(Packet.startup())
        return client
    }

    private func admit(_ client: Wire, at backend: Backend) throws -> Ends {
        let server = try backend.accept()
        #expect(try server.receive(Packet.startup().count) == Packet.startup())
        let accepted = ProtocolMessage("R", [0, 0, 0, 0]).bytes
        try server.send(accepted)
        #expect(try client.receive(accepted.count) == accepted)
        return (client, server)
    }

    private func session(from host: String = "127.9.0.1") throws -> Ends {
        try admit(try begin(at: first.port, from: host), at: backend)
    }

    private func source(_ ends: Ends) -> String? { Sockets.peerAddress(ends.server.fd)?.host }

    /// What a client of a proxy with a short hold time is told. The server must see no connection.
    private func refusal(through other: SocketAddress?, keys: [String] = ["aa"]) throws -> String {
        let impatient = try RunningProxy(holdSeconds: 1)
        try lead(impatient, to: other, keys: keys)
        let error = Packet.error(try begin(at: impatient.port).receiveToEnd())
        #expect(error["C"] == "57P03")
        #expect(backend.isQuiet(milliseconds: 0))
        return error["M"] ?? ""
    }

    // MARK: Addresses

    @Test func theServerSeesTheAliasOfTheNarrowestNetwork() throws {
        for proxy in [first, last] {
            #expect(source(try admit(try begin(at: proxy.port), at: backend)) == "127.128.0.4")
            let stranger = try begin(at: proxy.port, from: "127.10.0.1")
            #expect(source(try admit(stranger, at: backend)) == "127.128.0.1")
            let local = try proxy.connectLocally()
            try local.send(Packet.startup())
            #expect(source(try admit(local, at: backend)) == "127.128.0.3")
        }
        try Hops.writeClasses(Hops.classes + "127.9.0.0/31 127.200.0.5\n", in: last.directory)
        #expect(source(try session()) == "127.200.0.5")
        #expect(source(try session(from: "127.9.0.2")) == "127.128.0.4")
    }

    @Test(arguments: ["S", "N"])
    func aRequestForEncryptionPasses(answer: String) throws {
        let client = try Wire.connect(port: first.port, from: "127.9.0.1")
        try client.send(Packet.sslRequest)
        let server = try backend.accept()
        #expect(try server.receive(8) == Packet.sslRequest)
        try server.send(Array(answer.utf8))
        #expect(try client.receive(1) == Array(answer.utf8))
        let next = answer == "S" ? TLSRecords.handshake : Packet.startup()
        try client.send(next)
        #expect(try server.receive(next.count) == next)
        #expect(source((client, server)) == "127.128.0.4")
    }

    @Test func aStandbyServesReadsWhateverItsOwnNodeRoutesTo() throws {
        try last.order(.directive(.hold(reason: "an election")))
        try first.order(.readDirective(Hops.route(backend, proxy: last.address, epoch: 0)))
        let reading = try admit(try begin(at: first.readPort), at: backend)
        #expect(source(reading) == "127.128.0.4")
        let other = try Backend()
        try last.order(.directive(Hops.route(other, proxy: nil, member: "pg3", epoch: 2)))
        try last.order(.readDirective(Hops.route(other, proxy: nil, member: "pg3", epoch: 2)))
        try reading.client.send([1])
        #expect(try reading.server.receive(1) == [1])
        reading.server.close()
        reading.client.close()
        try waitUntil("the session is counted once") { try last.state().sessions == 0 }
    }

    @Test func theReplicationRoleIsRefusedBeforeTheHop() throws {
        let client = try first.connect()
        try client.send(Packet.startup([("user", "repluser")]))
        #expect(Packet.error(try client.receiveToEnd())["C"] == "0A000")
        #expect(try last.state().accepted == 0)
    }

    @Test func allSessionsAreListedInManyPackets() throws {
        let sessions = try (0..<150).map { _ in try session() }
        let expected = try sessions.map {
            ProxiedClient(
                seenAs: try #require(Sockets.peerAddress($0.server.fd)),
                client: try #require(Sockets.localAddress($0.client.fd)), node: "pg1")
        }
        let listed = try Hops.clients(in: last.directory)
        #expect(listed.count == 150 && Set(listed) == Set(expected))
        #expect(try Hops.clients(in: first.directory) == [])
        withExtendedLifetime(sessions) {}
    }

    // MARK: Failing closed

    @Test func withoutAWayTheClientIsRefusedWithTheReason() throws {
        #expect(try refusal(through: nil).contains("the proxy of pg2 is turned off"))
        let gone = try Backend()
        gone.close()
        #expect(try refusal(through: gone.address).contains("Connection refused"))
        #expect(
            try refusal(through: last.address, keys: ["bb"]).contains("not signed with this cluster's key"))
        #expect(try last.state().refused[.malformed] ?? 0 > 0)
        try Hops.writeClasses(Hops.classes + "127.9.0.1/32 10.0.0.1\n", in: last.directory)
        #expect(try refusal(through: last.address).contains("line 5 is malformed (expected: a network"))
        try Files.removeDurably(last.directory.file("client-classes"))
        let missing = try refusal(through: last.address)
        #expect(missing.contains(#/can't use .*client-classes, .* real address: No such file/#), "\(missing)")
    }

    @Test func heldClientsGoOnWhenTheClassesAreThere() throws {
        try Files.removeDurably(last.directory.file("client-classes"))
        let clients = [try begin(at: first.port), try begin(at: last.port)]
        try waitUntil("both are held") { try first.state().held == 1 && last.state().held == 1 }
        #expect(backend.isQuiet(milliseconds: 200))
        try Hops.writeClasses(in: last.directory)
        for server in try clients.map({ _ in try backend.accept() }) {
            #expect(Sockets.peerAddress(server.fd)?.host == "127.128.0.4")
            #expect(try server.receive(Packet.startup().count) == Packet.startup())
        }
    }

    @Test func theLastProxyKeepsItsOwnRulesAndForwardsNothing() throws {
        try last.order(.directive(Hops.route(backend, proxy: nil, isOpen: false)))
        #expect(try refusal(through: last.address).contains("is not accepting new clients"))
        let third = try Backend()
        try last.order(.directive(Hops.route(backend, proxy: third.address, member: "pg3")))
        #expect(try refusal(through: last.address).contains("proxy expects (term 1)"))
        #expect(third.isQuiet(milliseconds: 0))
        try last.order(.directive(Hops.route(backend, proxy: nil, epoch: 2)))
        #expect(try refusal(through: last.address).contains("proxy expects (term 1)"))
        try last.order(.hop(Hops.settings("pg3", backend)))
        #expect(try refusal(through: last.address).contains("is meant for pg2, but this node is pg3"))
    }

    @Test func anAttemptThatTheHoldTimeCutsShortKeepsTheReason() throws {
        let (impatient, other) = (try RunningProxy(holdSeconds: 1), try Backend())
        try lead(impatient, to: other.address)
        let client = try begin(at: impatient.port)
        // Later attempts stay unanswered in the listener's queue.
        try other.accept().close()
        #expect(Packet.error(try client.receiveToEnd())["M"]?.contains("closed the connection") == true)
    }

    @Test func aHeaderIsWorthlessOnAnotherConnection() throws {
        let header = ForwardedClientHeader(
            client: .ipv4([127, 9, 0, 1], port: 7), node: "pg1", member: "pg2", epoch: 1, purpose: .writes)
        func challenged() throws -> (wire: Wire, nonce: [UInt8]) {
            let wire = try last.connect()
            try wire.send(ForwardingRequest.bytes(for: .writes))
            return (wire, Array(try wire.receive(17).dropFirst()))
        }
        let own = try challenged()
        let bytes = try #require(header.bytes(nonce: own.nonce, keys: [.init(hex: "aa")])) + Packet.startup()
        try own.wire.send(bytes)
        #expect(try own.wire.receive(1) == [ForwardingRequest.accepted])
        let served = try admit(own.wire, at: backend)
        let other = try challenged()
        try other.wire.send(bytes)
        #expect(try other.wire.receiveToEnd().first == ForwardingRequest.declined)
        #expect(backend.isQuiet(milliseconds: 50))
        withExtendedLifetime(served) {}
    }

    @Test(arguments: [(["bb", "aa"], ["aa"]), (["aa"], ["bb", "aa"]), (["bb", "aa"], ["bb"])])
    func theTwoEndsMayDifferByARotation(sender: [String], receiver: [String]) throws {
        try lead(first, to: last.address, keys: sender)
        try last.order(.hop(Hops.settings("pg2", backend, keys: receiver)))
        #expect(source(try session()) == "127.128.0.4")
        #expect(try last.state().refused == [:])
    }

    // MARK: Another primary

    @Test func clientsPassASwitchoverThatTheLastProxyLearnsFirst() throws {
        let established = try session()
        let unanswered = try begin(at: first.port)
        let old = try backend.accept()
        _ = try old.receive(Packet.startup().count)
        try last.order(.directive(.hold(reason: "a switchover")))
        #expect(try established.client.receiveToEnd() == FatalClientError.cut.bytes)
        try waitUntil("the client without an answer is held") { try first.state().held == 1 }
        let (next, beside) = (try Backend(), try RunningProxy())
        try Hops.writeClasses(in: beside.directory)
        try beside.order(.hop(Hops.settings("pg3", next)))
        try first.order(.directive(Hops.route(next, proxy: beside.address, member: "pg3", epoch: 2)))
        #expect(unanswered.isQuiet(milliseconds: 200))
        try beside.order(.directive(Hops.route(next, proxy: nil, member: "pg3", epoch: 2)))
        #expect(source(try admit(unanswered, at: next)) == "127.128.0.4")
        withExtendedLifetime((old, beside)) {}
    }

    // MARK: Cancels

    /// Plays the agent until the proxy asks about `subject`. Standbys never answer.
    private func answer(_ proxy: RunningProxy, _ subject: ProxyQuestion.Subject, _ answer: ProxyAnswer) throws
    {
        while true {
            let (id, question) = try proxy.question()
            if question.subject == subject { return try proxy.answer(id, answer) }
        }
    }

    @Test func aPlainCancelMakesTheLastProxyHoldTheReply() throws {
        let victim = try session()
        let cancel = try first.connect()
        try cancel.send(Packet.cancel)
        for proxy in [first, last] { try proxy.answer(clientOf: 7, Sockets.peerAddress(victim.server.fd)) }
        let signalled = try backend.accept()
        #expect(try signalled.receive(16) == Packet.cancel)
        signalled.close()
        try victim.server.send(Reply.commit)
        #expect(victim.client.isQuiet(milliseconds: 100))
        try answer(last, .copies, .copied)
        #expect(try victim.client.receive(Reply.commit.count) == Reply.commit)
    }

    /// The cancel takes either path, and a session of each path is touched.
    @Test(arguments: [true, false])
    func aCancelInsideTLSHoldsTheSessionsOfBothPaths(byHop: Bool) throws {
        let aliased = try session()
        try first.route(address: backend.address, peers: [last.address])
        let direct = try session()
        #expect(source(direct) == "127.0.0.1")
        try last.order(.directive(Hops.route(backend, proxy: nil, peers: [first.address])))
        if byHop { try lead(first, to: last.address) }
        let cancel = try first.connect()
        try cancel.send(TLSRecords.handshake)
        let server = try backend.accept()
        #expect(try server.receive(TLSRecords.handshake.count) == TLSRecords.handshake)
        try cancel.send(TLSRecords.data(33))
        #expect(server.isQuiet(milliseconds: 100))
        try answer(byHop ? last : first, .mark, .marked(5, hosts: ["127.0.0.1", "127.128.0.4"]))
        #expect(try server.receive(38) == TLSRecords.data(33))
        for victim in [aliased, direct] { try victim.server.send(Reply.commit) }
        server.close()
        let ports = Set([aliased, direct].compactMap { Sockets.peerAddress($0.server.fd)?.port })
        for proxy in [first, last] { try answer(proxy, .touched(since: 5), .touched(ports)) }
        for victim in [aliased, direct] {
            #expect(try victim.client.receiveToEnd() == FatalClientError.unreplicated.bytes)
        }
    }
}
