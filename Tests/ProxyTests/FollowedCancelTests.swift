import Platform
import TestSupport
import Testing

@testable import Proxy

/// Messages of a server.
enum Reply {
    static let idle = ready("I")
    static let row = ProtocolMessage("D", [0, 1, 0, 0, 0, 1, 49]).bytes
    static let commit = tag("COMMIT") + idle
    static let cancelled = ProtocolMessage("E", [UInt8]("SERROR\0C57014\0\0")).bytes
    /// Postgres' warning in German, with a context that is longer than all that the proxy keeps of a notice.
    static let cancelledWait =
        ProtocolMessage(
            "N", [UInt8]("SWARNUNG\0C01000\0W\(String(repeating: "x", count: 99))\0RSyncRepWaitForLSN\0\0")
        )
        .bytes

    static func tag(_ text: String) -> [UInt8] { ProtocolMessage("C", [UInt8](text + "\0")).bytes }
    static func ready(_ status: String) -> [UInt8] { ProtocolMessage("Z", [UInt8](status)).bytes }
}

/// A session whose messages the proxy reads, with the test at both ends. Its key is that of `Packet.cancel`.
struct FollowedTalk {
    let proxy: RunningProxy
    let backend: Backend
    let client: Wire
    let server: Wire

    init(isKept: Bool = false) throws {
        (proxy, backend) = (try RunningProxy(), try Backend())
        try proxy.route(address: backend.address, keepsSessions: isKept)
        client = try proxy.connect()
        try client.send(Packet.startup())
        server = try backend.accept()
        _ = try server.receive(Packet.startup().count)
        try expectPassed(
            ProtocolMessage("R", [0, 0, 0, 0]).bytes + ProtocolMessage("K", Array(Packet.cancel[8...])).bytes
                + Reply.idle)
    }

    func query() throws {
        let query = ProtocolMessage("Q", [UInt8]("select\0")).bytes
        try client.send(query)
        _ = try server.receive(query.count)
    }

    /// Sends a cancel, and lets the server take it. The proxy asks no agent for that.
    ///
    /// - Parameter meanwhile: runs while the server has the cancel and has not closed its connection yet.
    func cancel(meanwhile: () throws -> Void = {}) throws {
        let asking = try proxy.connect()
        try asking.send(Packet.cancel)
        let signal = try backend.accept()
        #expect(try signal.receive(Packet.cancel.count) == Packet.cancel)
        try meanwhile()
        signal.close()
        #expect(try asking.receiveToEnd() == [])
        try proxy.settle()
    }

    /// Nobody answers the proxy's questions here, so a held reply would never arrive.
    func expectPassed(_ bytes: [UInt8]) throws {
        try server.send(bytes)
        #expect(try client.receive(bytes.count) == bytes)
    }

    /// - Returns: the ID of the proxy's question whether the reply is replicated.
    @discardableResult
    func expectHeld(_ bytes: [UInt8]) throws -> UInt64 {
        try server.send(bytes)
        let (id, question) = try proxy.question()
        #expect(question == ProxyQuestion(epoch: 1, .copies))
        #expect(client.isQuiet(milliseconds: 50))
        return id
    }

    func expectReleased(_ bytes: [UInt8]) throws {
        try proxy.answer(try expectHeld(bytes), .copied)
        #expect(try client.receive(bytes.count) == bytes)
    }
}

struct FollowedCancelTests {
    @Test(arguments: [false, true])
    func onlyTheAcknowledgementOfTheCancelledStatementWaits(isKept: Bool) throws {
        let talk = try FollowedTalk(isKept: isKept)
        try talk.query()
        try talk.cancel()
        try talk.expectPassed(Reply.row + ProtocolMessage("d", [1, 2]).bytes)
        try talk.expectReleased(Reply.tag("INSERT 0 1") + Reply.idle)
        try talk.query()
        try talk.expectPassed(Reply.commit)
    }

    @Test(arguments: [false, true])
    func aCancelIsSpentWhenItsStatementHasFailed(isKept: Bool) throws {
        let talk = try FollowedTalk(isKept: isKept)
        try talk.query()
        try talk.cancel { try talk.expectPassed(Reply.cancelled + Reply.idle) }
        try talk.query()
        try talk.expectPassed(Reply.commit)
    }

    @Test func aStatementThatWasSentBeforeTheSignalIsStillAtRisk() throws {
        let talk = try FollowedTalk()
        try talk.query()
        try talk.cancel {
            try talk.expectPassed(Reply.cancelled + Reply.idle)
            try talk.query()
            try talk.query()
        }
        try talk.query()
        try talk.expectReleased(Reply.commit)
        try talk.expectReleased(Reply.commit)
        try talk.expectPassed(Reply.commit)
    }

    @Test func aCancelWithAWrongKeyHoldsNothing() throws {
        let talk = try FollowedTalk()
        try talk.query()
        let asking = try talk.proxy.connect()
        try asking.send(Packet.cancel.dropLast() + [1])
        try talk.proxy.answer(clientOf: 7, Sockets.peerAddress(talk.server.fd))
        #expect(try asking.receiveToEnd() == [])
        try talk.expectPassed(Reply.commit)
    }

    @Test(arguments: [false, true])
    func aReplyAndTheCloseBehindItWaitForReplication(isKept: Bool) throws {
        let talk = try FollowedTalk(isKept: isKept)
        try talk.query()
        try talk.cancel()
        let question = try talk.expectHeld(Reply.commit)
        talk.server.close()
        #expect(talk.client.isQuiet(milliseconds: 50))
        try talk.proxy.answer(question, .copied)
        #expect(try talk.client.receiveToEnd() == Reply.commit)
    }

    @Test func aReplyThatIsNeverReplicatedIsReplacedByAnError() throws {
        let talk = try FollowedTalk()
        try talk.query()
        try talk.cancel()
        try talk.expectHeld(Reply.row + Reply.commit)
        #expect(try talk.client.receiveToEnd() == FatalClientError.unreplicated.bytes)
    }

    @Test(arguments: [false, true])
    func aHeldReplyIsDroppedWhenThePrimaryChanges(isSplit: Bool) throws {
        let talk = try FollowedTalk()
        try talk.query()
        try talk.cancel()
        if isSplit { try talk.expectPassed(Array(Reply.commit[..<7])) }
        try talk.expectHeld(Array(Reply.commit[(isSplit ? 7 : 0)...]))
        try talk.proxy.route(try Backend(), epoch: 2)
        // An error can't follow a part of a message.
        #expect(try talk.client.receiveToEnd() == (isSplit ? [] : FatalClientError.cut.bytes))
    }

    @Test func aDrainWaitsForAHeldReplyOfAKeptSession() throws {
        let talk = try FollowedTalk(isKept: true)
        try talk.query()
        try talk.cancel()
        let question = try talk.expectHeld(Reply.commit)
        #expect(
            try talk.proxy.order(ProxySessionCommand(epoch: 1, .hold, timeout: .milliseconds(10))).busy == 1)
        try talk.proxy.answer(question, .copied)
        #expect(try talk.client.receive(Reply.commit.count) == Reply.commit)
    }

    @Test(arguments: [false, true])
    func whatFollowsTheWarningOfACancelledWaitIsHeld(isKept: Bool) throws {
        let talk = try FollowedTalk(isKept: isKept)
        try talk.query()
        try talk.expectPassed(Reply.cancelledWait)
        // A procedure goes on after its COMMIT, and may report that in any message.
        try talk.expectReleased(Reply.row)
        try talk.expectPassed(Reply.tag("CALL") + Reply.idle)
    }

    @Test(arguments: [false, true])
    func aPartOfAHeaderBehindTheWarningIsHeld(isKept: Bool) throws {
        let talk = try FollowedTalk(isKept: isKept)
        try talk.query()
        try talk.expectPassed(Reply.cancelledWait)
        try talk.expectHeld(Array(Reply.commit[..<3]))
        try talk.server.send(Array(Reply.commit[3...]))
        try talk.proxy.route(try Backend(), epoch: 2)
        #expect(try talk.client.receiveToEnd() == FatalClientError.cut.bytes)
    }

    @Test func aHoldWaitsForSessionsThatArePackedForAReexec() throws {
        let handler = CancelHandler(loop: try EventLoop())
        let address = try #require(SocketAddress(host: "127.0.0.1", port: 5433))
        let hold = ReplyHold(
            cancelHandler: handler, primary: ProxyTarget(epoch: 1, address: address), mark: 1)
        handler.areSessionsPacked = true
        hold.begin {}
        #expect(handler.waitingForSessions.count == 1)
        handler.areSessionsPacked = false
        #expect(handler.waitingForSessions.isEmpty)
    }

    @Test(arguments: [false, true])
    func aHiddenCancelHoldsOnlyAcknowledgements(isOutcomeKnown: Bool) throws {
        let talk = try FollowedTalk()
        let asking = try talk.proxy.connect()
        try asking.send(ReplyHoldRequest(epoch: 1, mark: 5).bytes)
        #expect(try asking.receive(1) == [ReplyHoldRequest.holding])
        try talk.query()
        try talk.expectPassed(Reply.tag("BEGIN") + Reply.row + Reply.tag("SELECT 1") + Reply.ready("T"))
        try talk.query()
        try talk.expectReleased(Reply.commit)
        if isOutcomeKnown {
            try asking.send([ReplyHold.Outcome.signalled.rawValue])
            try talk.proxy.answer(try talk.proxy.question().id, .touched(nil))
        }
        asking.close()
        try talk.proxy.settle()
        try talk.query()
        // A signal that may come at any time is not spent by an idle session.
        if isOutcomeKnown {
            try talk.expectPassed(Reply.commit)
        } else {
            try talk.expectReleased(Reply.commit)
        }
    }
}
