import Platform
import TestSupport
import Testing

@testable import Proxy

/// A kept session whose statement was cancelled, so that its replies wait for replication.
struct KeptCancelTests {
    private let proxy: RunningProxy
    private let client: Wire
    private let server: Wire
    private static let hold = SessionOrder(epoch: 1, .hold, timeout: .seconds(1))
    private static let ready = Frame("Z", [UInt8]("I")).bytes
    private static let commit = Frame("C", [UInt8]("COMMIT\0")).bytes + ready

    init() throws {
        let backend = try Backend()
        proxy = try RunningProxy()
        try proxy.route(address: backend.address, keepsSessions: true)
        client = try proxy.connect()
        try client.send(Packet.startup())
        server = try backend.accept()
        _ = try server.receive(Packet.startup().count)
        let key = Frame("K", Array(Packet.cancel[8...])).bytes
        let login = Frame("R", [0, 0, 0, 0]).bytes + key + Self.ready
        try server.send(login)
        _ = try client.receive(login.count)
        let query = Frame("Q", [UInt8]("commit\0")).bytes
        try client.send(query)
        _ = try server.receive(query.count)

        let asking = try proxy.connect()
        try asking.send(Packet.cancel)
        try proxy.answer(clientOf: 7, Sockets.peerAddress(server.fd))
        let signal = try backend.accept()
        _ = try signal.receive(Packet.cancel.count)
        signal.close()
        _ = try asking.receiveToEnd()
    }

    /// - Returns: the ID of the proxy's question whether the reply is replicated.
    private func reply(_ bytes: [UInt8]) throws -> UInt64 {
        try server.send(bytes)
        let (id, question) = try proxy.question()
        #expect(question.subject == .copies)
        #expect(client.isQuiet(milliseconds: 50))
        return id
    }

    @Test func aReplyAndTheCloseBehindItWaitForReplication() throws {
        let question = try reply(Self.commit)
        server.close()
        #expect(client.isQuiet(milliseconds: 50))
        try proxy.answer(question, .copied)
        #expect(try client.receiveToEnd() == Self.commit)
    }

    @Test func aReplyThatIsNeverReplicatedIsDropped() throws {
        _ = try reply(Self.commit)
        #expect(try client.receiveToEnd() == [])
    }

    @Test(arguments: [false, true])
    func aDrainDoesNotWaitForTheReplyAndTheClientLearnsWhy(isReplyFirst: Bool) throws {
        if isReplyFirst { _ = try reply(Self.commit) }
        #expect(try proxy.order(Self.hold).busy == (isReplyFirst ? 0 : 1))
        if !isReplyFirst { try server.send(Self.commit) }
        #expect(try client.receiveToEnd() == Refusal.cut(by: .cancelled).bytes)
    }

    @Test func noErrorFollowsAPartOfAMessage() throws {
        try proxy.answer(try reply(Array(Self.commit[..<7])), .copied)
        _ = try client.receive(7)
        _ = try reply(Array(Self.commit[7...]))
        #expect(try proxy.order(Self.hold).busy == 0)
        #expect(try client.receiveToEnd() == [])
    }
}
