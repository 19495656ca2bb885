import Glibc
import Platform
import TestSupport
import Testing

@testable import Proxy

/// A cancel goes to the server only when nobody can be told by it that an uncopied commit is done.
struct CancelTests {
    /// In `Packet.cancel`.
    private static let process: Int32 = 7

    /// A session whose TLS passes through, and where the server sees it come from.
    private struct Talk {
        let client: Wire
        let server: Wire

        init(_ proxy: RunningProxy, _ backend: Backend) throws {
            (client, server) = try proxy.openEncryptedSession(to: backend)
        }

        var origin: SocketAddress? { Sockets.peerAddress(server.fd) }
    }

    @Test func whatTheServerSaysAfterACancelWaitsUntilItIsCopied() throws {
        let proxy = try RunningProxy()
        let backend = try Backend()
        try proxy.route(backend)
        let talk = try Talk(proxy, backend)
        let bystander = try Talk(proxy, backend)
        let asking = try proxy.connect()
        try asking.send(Packet.cancel)
        let (id, question) = try proxy.question()
        #expect(question == ProxyQuestion(epoch: 1, .client(process: Self.process)))
        #expect(backend.isQuiet(milliseconds: 50))
        try proxy.answer(id, .client(talk.origin))
        let signal = try backend.accept()
        #expect(try signal.receive(16) == Packet.cancel)
        signal.close()
        #expect(try asking.receiveToEnd() == [])

        try talk.server.send([1, 2, 3])
        let copies = try proxy.question()
        #expect(copies.1 == ProxyQuestion(epoch: 1, .copies))
        try talk.server.send([4])
        #expect(talk.client.isQuiet(milliseconds: 50))
        try bystander.server.send([5])
        #expect(try bystander.client.receive(1) == [5])
        // What came after the question is none of its answer.
        try proxy.answer(copies.id, .copied)
        #expect(try talk.client.receive(3) == [1, 2, 3])
        #expect(talk.client.isQuiet(milliseconds: 50))
        try proxy.answer(try proxy.question().id, .copied)
        #expect(try talk.client.receive(1) == [4])
    }

    @Test func aSessionWhoseServerSaidWhatIsNotCopiedIsCut() throws {
        let proxy = try RunningProxy()
        let backend = try Backend()
        try proxy.route(backend)
        let talk = try Talk(proxy, backend)
        let asking = try proxy.connect()
        try asking.send(Packet.cancel)
        try proxy.answer(clientOf: Self.process, talk.origin)
        _ = try backend.accept()
        try talk.server.send([1, 2, 3])
        #expect(try talk.client.receiveToEnd() == [])
        #expect(try proxy.state().cut == 1)
    }

    @Test func aCancelThatNeverReachesTheServerLeavesTheSessionAlone() throws {
        let proxy = try RunningProxy()
        let backend = try Backend()
        try proxy.route(backend)
        let talk = try Talk(proxy, backend)
        let asking = try proxy.connect()
        try asking.send(Packet.cancel)
        let question = try proxy.question()
        backend.close()
        try proxy.answer(question.id, .client(talk.origin))
        #expect(try asking.receiveToEnd() == [])
        // One reply may still be asked about, the next is none of the cancel's.
        try talk.server.send([1])
        try proxy.answer(try proxy.question().id, .copied)
        #expect(try talk.client.receive(1) == [1])
        try talk.server.send([2])
        #expect(try talk.client.receive(1) == [2])
    }

    @Test func aCancelThatMeansNobodyGoesNowhere() throws {
        let proxy = try RunningProxy()
        let backend = try Backend()
        try proxy.route(backend)
        let asking = try proxy.connect()
        try asking.send(Packet.cancel)
        try proxy.answer(clientOf: Self.process, nil)
        #expect(try asking.receiveToEnd() == [])
        #expect(backend.isQuiet(milliseconds: 50))
    }

    @Test func aCancelForASessionOfAnotherMachineGoesThereOnce() throws {
        let backend = try Backend()
        let near = try RunningProxy()
        let far = try RunningProxy(host: "127.77.0.20", port: near.port)
        for proxy in [near, far] { try proxy.route(backend) }
        let (client, server) = try far.openEncryptedSession(to: backend, host: "127.77.0.20")
        defer { client.close() }
        let origin = Sockets.peerAddress(server.fd)
        for isThere in [true, false] {
            let asking = try near.connect()
            try asking.send(Packet.cancel)
            // On this machine the servers see 127.0.0.1 whoever connects.
            try near.answer(clientOf: Self.process, SocketAddress(host: "127.77.0.20", port: 1))
            try far.answer(
                clientOf: Self.process, isThere ? origin : SocketAddress(host: "127.0.0.1", port: 1))
            if isThere {
                let signal = try backend.accept()
                #expect(try signal.receive(16) == Packet.cancel)
                signal.close()
            }
            #expect(try asking.receiveToEnd() == [])
        }
        #expect(backend.isQuiet(milliseconds: 50))
    }

    @Test func aWordIsBelievedAgainWhenNoCancelCanBeFeltAnyMore() {
        var cancelHold = PostCancelReplyHold(epoch: 1, underWay: 1)
        cancelHold.readAt = Instant(nanoseconds: 100)
        #expect(!cancelHold.isOver(after: nil))
        (cancelHold.underWay, cancelHold.cancelExpiresAt) = (0, Instant(nanoseconds: 200))
        #expect(!cancelHold.isOver(after: nil))
        cancelHold.readAt = Instant(nanoseconds: 201)
        #expect(!cancelHold.isOver(after: nil), "the cancelled statement may still be sending rows")
        cancelHold.askedAt = Instant(nanoseconds: 201)
        #expect(cancelHold.isOver(after: nil))
        cancelHold.underWay = 1
        #expect(!cancelHold.isOver(after: nil))
    }
}

/// The same with a real server whose standbys do not answer.
@Suite(.requiresPostgres, .serialized)
struct CancelledCommitTests {
    private let postgres: RealPostgres
    private let proxy: RunningProxy
    private static let waiting = "select pid from pg_stat_activity where wait_event = 'SyncRep'"

    init() throws {
        postgres = try RealPostgres()
        proxy = try RunningProxy()
        try proxy.route(address: postgres.address)
        try postgres.psql("create table t (value int)")
        try postgres.psql("alter system set synchronous_standby_names = 'nobody'")
        try postgres.psql("select pg_reload_conf()")
        try waitUntil("commits wait") {
            try postgres.psql("show synchronous_standby_names") == "nobody\n"
        }
    }

    /// A commit that waits for its standbys, and is cancelled as by Ctrl-C.
    private func cancelledCommit() throws -> ChildProcess {
        // With this setting Postgres does not even warn.
        let text = "set client_min_messages = error; insert into t values (1)"
        let psql = try postgres.start("psql", postgres.psqlArguments(text, proxy.port))
        try waitUntil("it waits") { try !postgres.psql(Self.waiting).isEmpty }
        try psql.signal(SIGINT)
        return psql
    }

    // row 65
    @Test func aCancelledCommitWithoutCopiesIsNeverReportedAsDone() throws {
        let psql = try cancelledCommit()
        try waitUntil("Postgres gave up waiting") { try postgres.psql("select count(*) from t") == "1\n" }
        #expect(psql.wait(until: .after(.seconds(20))) == .status(2))
        #expect(psql.captured(.error).contains(FatalClientError.unreplicated.message))
    }

    @Test func aCommitThatAnotherSessionCancelsIsNotReportedAsDoneEither() throws {
        let psql = try postgres.start("psql", postgres.psqlArguments("insert into t values (1)", proxy.port))
        try waitUntil("it is cancelled") {
            try postgres.psql("select pg_cancel_backend(pid) from (\(Self.waiting)) waiting") == "t\n"
        }
        #expect(psql.wait(until: .after(.seconds(20))) == .status(2))
        #expect(psql.captured(.error).contains(FatalClientError.unreplicated.message))
    }

    @Test func aCancelledCommitIsReportedOnceItIsCopied() throws {
        let psql = try cancelledCommit()
        let exit = try waitFor("psql ends", every: .zero) { () -> ChildProcess.Exit? in
            try proxy.answerIfAsked(clientOf: 0, postgres.address)
            return psql.wait(until: .after(.milliseconds(20)))
        }
        // After Ctrl-C psql shows no answer, but its connection is sound: else it would end with 2. That of
        // 14 takes no notice of the Ctrl-C for its exit code.
        #expect(exit == .status(ChosenPostgres.major == 14 ? 0 : 1))
        #expect(psql.captured(.error) == "Cancel request sent\n")
    }
}
