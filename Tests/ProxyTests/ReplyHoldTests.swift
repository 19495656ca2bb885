import Platform
import TestSupport
import Testing

@testable import Proxy

/// A first packet inside TLS comes to one proxy, and the sessions that it may cancel run through another.
struct ReplyHoldTests {
    private let backend: Backend
    private let near: RunningProxy
    private let far: RunningProxy
    private static let ambiguous = TLSRecords.data(61)

    init() throws {
        (backend, near, far) = (try Backend(), try RunningProxy(), try RunningProxy())
        let peer = try #require(SocketAddress(host: "127.0.0.1", port: far.port))
        try near.route(address: backend.address, peers: [peer])
        try far.route(address: backend.address, peers: [])
    }

    private func session(_ proxy: RunningProxy) throws -> (client: Wire, server: Wire) {
        try proxy.openEncryptedSession(to: backend)
    }

    /// A connection through `near` that has got as far as the end of its handshake.
    private func handshake() throws -> (client: Wire, server: Wire) {
        let client = try near.connect()
        try client.send(TLSRecords.handshake)
        let server = try backend.accept()
        #expect(try server.receive(TLSRecords.handshake.count) == TLSRecords.handshake)
        return (client, server)
    }

    /// Plays the agent until the proxy asks about `subject`. Standbys never answer.
    private func answer(_ proxy: RunningProxy, _ subject: ProxyQuestion.Subject, _ answer: ProxyAnswer) throws
    {
        while true {
            let (id, question) = try proxy.question()
            if question.subject == subject { return try proxy.answer(id, answer) }
        }
    }

    /// A connection through `near` whose first packet has reached the server under a hold.
    private func delivered() throws -> (client: Wire, server: Wire) {
        let opening = try handshake()
        try opening.client.send(Self.ambiguous)
        #expect(opening.server.isQuiet(milliseconds: 50))
        try answer(near, .mark, .marked(5, hosts: ["127.0.0.1"]))
        // No commit is replicated, so the proxy takes a later mark.
        try answer(near, .mark, .marked(6, hosts: ["127.0.0.1"]))
        #expect(try opening.server.receive(Self.ambiguous.count) == Self.ambiguous)
        return opening
    }

    @Test func afterACancelOnlyTheTouchedSessionWaitsForStandbys() throws {
        let (victim, bystander) = (try session(far), try session(far))
        let cancel = try delivered()
        try victim.server.send([1])
        try bystander.server.send([2])
        #expect(victim.client.isQuiet(milliseconds: 50) && bystander.client.isQuiet(milliseconds: 0))
        cancel.server.close()
        let port = try #require(Sockets.peerAddress(victim.server.fd)?.port)
        try answer(far, .touched(since: 6), .touched([port]))
        #expect(try bystander.client.receive(1) == [2])
        #expect(try victim.client.receiveToEnd() == [])
        #expect(try far.state().cut == 1)
    }

    @Test func aLoginEndsTheHoldAndALateAnswerReleasesNoOtherReply() throws {
        let talk = try session(far)
        let login = try delivered()
        try talk.server.send([1])
        let early = try far.question()
        #expect(early.1.subject == .copies)
        for _ in 0..<2 {
            try login.server.send(TLSRecords.data(41))
            _ = try login.client.receive(46)
            try login.client.send(TLSRecords.data(70))
        }
        // On a busy machine the second answer comes late, and the proxy asks whom the packet touched.
        while talk.client.isQuiet(milliseconds: 500) {
            let (id, question) = try far.question()
            if question.subject != .copies { try far.answer(id, .touched([])) }
        }
        #expect(try talk.client.receive(1) == [1])

        let cancel = try delivered()
        try talk.server.send([2])
        #expect(talk.client.isQuiet(milliseconds: 50))
        try far.answer(early.id, .copied)
        #expect(talk.client.isQuiet(milliseconds: 50))
        try answer(far, .copies, .copied)
        #expect(try talk.client.receive(1) == [2])
        withExtendedLifetime(cancel) {}
    }

    @Test func whileCommitsAreStalledAnyLengthMayBeACancel() throws {
        let talk = try session(far)
        let client = try near.connect()
        let bytes = TLSRecords.handshake + TLSRecords.data(90)
        try client.send(bytes)
        let server = try backend.accept()
        try answer(near, .stalled, .stalled(true))
        #expect(server.isQuiet(milliseconds: 50))
        try answer(near, .mark, .marked(5, hosts: nil))
        #expect(try server.receive(bytes.count) == bytes)
        try talk.server.send([1])
        #expect(talk.client.isQuiet(milliseconds: 50))
    }

    @Test func aHoldWhoseOutcomeIsLostSuspectsEverySession() throws {
        let talk = try session(far)
        let asking = try far.connect()
        try asking.send(ReplyHoldRequest(epoch: 1, mark: 5).bytes)
        #expect(try asking.receive(1) == [ReplyHoldRequest.holding])
        asking.close()
        try talk.server.send([1])
        #expect(try talk.client.receiveToEnd() == [])
    }

    /// Its client would send the next statement just when the second hold looks for sessions that run one.
    @Test func aHeldReplyOutlastsOverlappingHoldsButNotAnEndlessRow() throws {
        func hold() throws -> Wire {
            let asking = try far.connect()
            try asking.send(ReplyHoldRequest(epoch: 1, mark: 5).bytes)
            #expect(try asking.receive(1) == [ReplyHoldRequest.holding])
            return asking
        }
        let talk = try session(far)
        var last = try hold()
        let sentAt = BootClock.now()
        try talk.server.send([1])
        #expect(try far.question().1.subject == .copies)
        while talk.client.isQuiet(milliseconds: 100), sentAt.elapsed < .seconds(60) {
            let next = try hold()
            try last.send([ReplyHold.Outcome.login.rawValue])
            last = next
        }
        #expect(sentAt.elapsed >= ProxyLimits.furtherHolds)
        try #require(!talk.client.isQuiet(milliseconds: 0))
        #expect(try talk.client.receive(1) == [1])
        withExtendedLifetime(last) {}
    }

    @Test func aProxyThatWasLateOnceCountsWhenItHoldsAgain() throws {
        let peer = try Backend()
        try near.route(address: backend.address, peers: [peer.address])
        for isInTime in [false, true] {
            let opening = try handshake()
            try opening.client.send(Self.ambiguous)
            try answer(near, .mark, .marked(5, hosts: ["127.0.0.1"]))
            let request = try peer.accept()
            _ = try request.receive(ReplyHoldRequest.length)
            guard isInTime else {
                #expect(try request.receiveToEnd() == [ReplyHold.Outcome.login.rawValue])
                continue
            }
            try request.send([ReplyHoldRequest.holding])
            #expect(try opening.server.receive(Self.ambiguous.count) == Self.ambiguous)
        }
    }

    @Test func aRequestUnderAnotherEpochHoldsNothing() throws {
        let talk = try session(far)
        let asking = try far.connect()
        try asking.send(ReplyHoldRequest(epoch: 2, mark: 5).bytes)
        #expect(try asking.receiveToEnd() == [])
        try talk.server.send([1])
        #expect(try talk.client.receive(1) == [1])
    }

    @Test func besideAProxyThatCannotHoldACancelWaitsUntilCommitsAreReplicated() throws {
        let old = try Backend()
        try near.route(address: backend.address, peers: [old.address])
        let opening = try handshake()
        try opening.client.send(Self.ambiguous)
        try answer(near, .mark, .marked(5, hosts: []))
        let asked = try old.accept()
        #expect(try asked.receive(ReplyHoldRequest.length) == ReplyHoldRequest(epoch: 1, mark: 5).bytes)
        try asked.send(FatalClientError.protocolViolation("unsupported frontend protocol").bytes)
        #expect(opening.server.isQuiet(milliseconds: 50))
        try answer(near, .copies, .copied)
        #expect(try opening.server.receive(Self.ambiguous.count) == Self.ambiguous)
    }
}
