import Platform
import Testing

@testable import Proxy

struct StartupPacketTests {
    private func kind(_ bytes: [UInt8]) -> StartupPacket.Kind? {
        guard case .packet(let packet) = StartupPacket.parse(bytes) else { return nil }
        return packet.kind
    }

    @Test func eachKindOfFirstPacketIsTold() {
        #expect(kind(Packet.startup()) == .session)
        #expect(kind(Packet.sslRequest) == .encryptionRequest)
        #expect(kind(Packet.gssRequest) == .kerberosRequest)
        #expect(kind(Packet.cancel) == .cancel(CancelRequest(process: 7, isPassedOn: false)))
        #expect(
            kind(CancelRequest.packet(Packet.cancel, passedOn: true))
                == .cancel(CancelRequest(process: 7, isPassedOn: true)))
        #expect(kind([0x16, 3, 1, 2, 0]) == .tls)
    }

    @Test func aPacketInPiecesIsIncompleteUntilItsLastByte() {
        let packet = Packet.startup([("user", "app"), ("database", "shop")])
        for count in 0..<packet.count {
            #expect(StartupPacket.parse(Array(packet[..<count])) == .incomplete, "after \(count) bytes")
        }
        let whole = StartupPacket(kind: .session, length: packet.count)
        #expect(StartupPacket.parse(packet) == .packet(whole))
        #expect(StartupPacket.parse(packet + [1, 2, 3]) == .packet(whole))
    }

    @Test(arguments: [Packet.sslRequest, Packet.gssRequest])
    func theSameEncryptionIsNotAskedForTwice(request: [UInt8]) throws {
        let answered = [try #require(kind(request))]
        guard case .invalid = StartupPacket.parse(request, answered: answered) else {
            Issue.record("\(answered) was taken twice")
            return
        }
    }

    @Test(arguments: ["true", "on", "1", "yes", "database", "t", "TRUE", "o", "", "bogus"])
    func replicationIsSeenHoweverItIsAskedFor(value: String) {
        #expect(kind(Packet.startup([("user", "r"), ("replication", value)])) == .replication)
        let hidden = [("replication", "false"), ("user", "r"), ("replication", value)]
        #expect(kind(Packet.startup(hidden)) == .replication)
    }

    @Test(arguments: ["false", "off", "0", "no", "f", "OFF", "n", "of"])
    func anOrdinarySessionMaySayThatItDoesNotReplicate(value: String) {
        #expect(kind(Packet.startup([("user", "r"), ("replication", value)])) == .session)
    }

    @Test func aRoleIsKnownByItsWholeNameAsTheServerCutsIt() {
        let longest = String(repeating: "r", count: 63)
        for (user, isIt) in [(longest, true), (longest + "x", true), ("r", false), ("R" + longest, false)] {
            let packet = Packet.startup([("database", longest), ("user", user)])
            #expect(StartupPacket.logsIn(as: longest, packet) == isIt, "\(user)")
        }
    }

    @Test func aValueThatLooksLikeAParameterIsNone() {
        #expect(kind(Packet.startup([("user", "replication"), ("options", "true")])) == .session)
    }

    @Test func garbageIsRefusedByItsFirstBytes() {
        for bytes in [
            Array("GET / HTTP/1.1\r\n".utf8), [0, 0, 0, 4], [0xFF, 0xFF, 0xFF, 0xFF], [0, 0, 0x27, 0x11],
        ] {
            guard case .invalid = StartupPacket.parse(bytes) else {
                Issue.record("\(bytes) was taken")
                continue
            }
        }
        guard case .invalid = StartupPacket.parse([0, 0, 0, 9, 0, 2, 0, 0, 0]) else {
            Issue.record("protocol 2 was taken")
            return
        }
    }

    @Test func aRefusalIsWhatPostgresWouldSay() {
        let bytes = FatalClientError.nowhere(.writes, "because").bytes
        #expect(bytes[1..<5].reduce(0) { $0 << 8 | Int($1) } == bytes.count - 1)
        let fields = Packet.error(bytes)
        #expect(fields["S"] == "FATAL")
        #expect(fields["C"] == "57P03")
        #expect(fields["M"] == "the cluster has no writable primary at the moment: because")
    }
}

struct OrderTests {
    private func route(_ epoch: UInt64, port: UInt16 = 5433, until: Deadline = Instant(nanoseconds: 100))
        throws -> ProxyDirective
    {
        let address = try #require(SocketAddress(host: "10.0.0.1", port: port))
        let target = ProxyTarget(epoch: epoch, address: address)
        return .route(ProxyRoute(target: target, validUntil: until, cutAfter: .nanoseconds(50)))
    }

    @Test(arguments: [(Int64(1), Int32(15)), (5, 15), (20, 60), (9999, 180)])
    func aSilentServerIsBorneForThreeLeases(_ lease: Int64, _ seconds: Int32) throws {
        let target = try #require(try route(1).target)
        let route = ProxyRoute(target: target, validUntil: .zero, cutAfter: .seconds(lease))
        #expect(ProxyDirective.route(route).serverSilenceSeconds == seconds)
    }

    @Test func anOlderEpochIsIgnoredEvenAfterAHold() throws {
        var book = DirectiveTracker()
        let first = [
            book.handle(try route(7)), book.handle(.hold(reason: "gone")), book.handle(try route(6)),
        ]
        #expect(first == [.accepted, .accepted, .stale(highestEpoch: 7)])
        #expect(book.directive == .hold(reason: "gone"))
        let second = [book.handle(try route(7)), book.handle(try route(8))]
        #expect(second == [.accepted, .accepted])
    }

    @Test func anOlderAgentIsTurnedAwayAndAnotherClusterBeginsAnew() throws {
        var book = DirectiveTracker()
        _ = book.welcome(session: 5, cluster: "a")
        _ = book.handle(try route(7))
        let taken = [book.welcome(session: 4, cluster: "a"), book.welcome(session: 5, cluster: "a")]
        #expect(taken == [false, true])
        #expect(book.directive == (try route(7)))
        _ = book.welcome(session: 6, cluster: "b")
        #expect(book.directive.target == nil)
        let verdict = book.handle(try route(1))
        #expect(verdict == .accepted)
    }

    @Test func epochsBeginAnewWithAnotherClusterOfTheSameName() throws {
        func route(_ epoch: UInt64, of cluster: String?) throws -> ProxyDirective {
            guard case .route(var route) = try self.route(epoch) else { return .hold(reason: "") }
            route.clusterID = cluster
            return .route(route)
        }
        var book = DirectiveTracker()
        // An agent of an earlier version does not say whose epochs these are.
        let orders = try [
            route(7, of: nil), route(6, of: "main-1"), route(8, of: "main-1"), route(7, of: "main-1"),
            route(1, of: "main-2"),
        ]
        let verdicts = orders.map { book.handle($0) }
        #expect(
            verdicts == [
                .accepted, .stale(highestEpoch: 7), .accepted, .stale(highestEpoch: 8), .accepted,
            ])
    }

    @Test func newSessionsGoOnlyWhereTheWordIsFresh() throws {
        let directive = try route(7, until: Instant(nanoseconds: 100))
        #expect(directive.target(forNewSessionsAt: Instant(nanoseconds: 99)) == directive.target)
        #expect(directive.target(forNewSessionsAt: Instant(nanoseconds: 100)) == nil)
    }

    @Test func messagesSurviveTheWire() throws {
        var state = ProxyState()
        state.epoch = 7
        state.host = "fdaa::3"
        state.port = 5433
        state.readHost = "10.0.0.3"
        state.readPort = 5433
        state.sessions = 12
        state.held = 3
        state.refused = [.crowded: 7]
        state.bytesToClient = 1 << 40
        state.holdReason = "a=b c"
        let address = try #require(SocketAddress(host: "fdaa::3", port: 5433))
        let target = ProxyTarget(epoch: .max, address: address)
        let route = ProxyRoute(target: target, validUntil: .never, cutAfter: .zero)
        var full = route
        (full.clusterID, full.replicationRole) = ("main-1", "the copies = x")
        full.others = [address, try #require(SocketAddress(host: "10.0.0.3", port: 5433))]
        let messages: [ProxyControlMessage] = [
            .hello(session: .max, cluster: "main"), .directive(.route(route)), .directive(.route(full)),
            .directive(.hold(reason: "no primary, yet")), .readDirective(.route(route)),
            .ask(id: 1, ProxyQuestion(epoch: 2, .client(process: 3))),
            .ask(id: .max, ProxyQuestion(epoch: 2, .alone)), .ask(id: 1, ProxyQuestion(epoch: 2, .copies)),
            .answer(id: 1, .client(nil)), .answer(id: 1, .client(address)), .answer(id: 1, .copied),
            .answer(id: 1, .alone(true)), .answer(id: 1, .alone(false)),
            .ask(id: 1, ProxyQuestion(epoch: 2, .stalled)), .ask(id: 1, ProxyQuestion(epoch: 2, .mark)),
            .ask(id: 1, ProxyQuestion(epoch: 2, .touched(since: .max))), .answer(id: 1, .stalled(true)),
            .answer(id: 1, .stalled(false)), .answer(id: 1, .marked(3, hosts: ["::1", "10.0.0.1"])),
            .answer(id: 1, .marked(3, hosts: [])), .answer(id: 1, .marked(3, hosts: nil)),
            .answer(id: 1, .touched([1, 2])), .answer(id: 1, .touched([])), .answer(id: 1, .touched(nil)),
            .askState, .welcome, .stopping, .refused("why"), .ignored("epoch 7 was seen"), .state(state),
        ]
        for message in messages { #expect(ProxyControlMessage(message.text) == message) }
    }

    @Test(
        arguments: [
            "", "x", "route", "route epoch=1", "hold", "hello", "hello x main", "hello 1",
            "route epoch=-1 host=10.0.0.1 port=1 valid_until=1 cut_after=1",
            "route epoch=1 host=pg1 port=1 valid_until=1 cut_after=1",
            "route epoch=1 host=10.0.0.1 port=1 valid_until=1 cut_after=-1",
            "route epoch=1 host=10.0.0.1 port=1 valid_until=-9223372036854775808 cut_after=1",
        ])
    func nonsenseIsNoMessage(text: String) {
        #expect(ProxyControlMessage(text) == nil)
    }

    @Test func aLongReasonIsCutBetweenCharacters() {
        let text = ProxyControlMessage.directive(.hold(reason: String(repeating: "é\n", count: 2000))).text
        #expect(text.utf8.count <= ProxyControlMessage.limit)
        #expect(!text.contains("\n"))
    }
}

struct OptionTests {
    @Test func allOptionsAreRead() throws {
        let options = try #require(
            try ProxyOptions.parse([
                "--runtime-directory", "/run/x", "--listen-address=127.0.0.1", "--port", "6000",
                "--read-port", "0", "--hold-time", "5",
                "--hold-limit=9", "--threads", "1", "--socket-directory", "/tmp", "--pooler-port", "6432",
                "--proxy-protocol", "on",
            ]))
        #expect(options.runtimeDirectory == "/run/x")
        #expect(options.listenAddress == "127.0.0.1")
        #expect(options.ports == [.writes: 6000])
        #expect(options.holdTime == .seconds(5))
        #expect(options.holdLimit == 9)
        #expect(options.threads == 1)
        #expect(options.socketDirectory == "/tmp" && options.poolerPort == 6432 && options.introducesClients)
        #expect(try ProxyOptions.parse(["--help"]) == nil)
    }

    @Test(arguments: [
        (["--port", "1"], "--runtime-directory is missing"),
        (["--runtime-directory"], "--runtime-directory: a value is missing"),
        (["--port", "70000"], "--port 70000: must be a whole number from 0 to 65535"),
        (["--proxy-protocol", "2"], "--proxy-protocol 2: must be on or off"),
        (["--colour", "red"], "--colour: unknown option"),
    ])
    func wrongOptionsAreNamed(arguments: [String], message: String) {
        #expect(throws: ProxyOptions.UsageError(description: message)) { try ProxyOptions.parse(arguments) }
    }
}
