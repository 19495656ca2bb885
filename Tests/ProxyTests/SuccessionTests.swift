import Glibc
import Platform
import TestSupport
import Testing

@testable import Proxy

/// `matriarch-proxy` becomes its new program, and no client notices.
@Suite(.requiresPrograms("matriarch-proxy"))
struct SuccessionTests {
    @Test func everySessionGoesOnWithinAnotherProgram() throws {
        let proxy = try ProxyProcess(host: "127.77.0.11", port: 6000)
        let backend = try Backend(host: "127.77.0.11")
        let held = try proxy.connect()
        try held.send(Packet.startup())
        let silent = try proxy.connect()
        try waitUntil("one is held and one says nothing") { try proxy.state().held == 1 }
        try replaceProgram(of: proxy)
        try waitUntil("it is still held") { try proxy.state().held == 1 }
        try proxy.route(backend)
        let heldServer = try backend.accept()
        #expect(try heldServer.receive(Packet.startup().count) == Packet.startup())

        let idle = try proxy.session(backend)
        // More than the sockets hold: some of it waits in the proxy.
        let slow = try proxy.session(backend)
        let block = (0..<(16 << 20)).map { UInt8(truncatingIfNeeded: $0 &* 31 ^ $0 >> 11) }
        let sent = try slow.server.sendUntilBlocked(block, quiet: 300)
        let half = try proxy.session(backend)
        half.client.shutdownWriting()
        #expect(try half.server.receiveToEnd() == [])
        try replaceProgram(of: proxy)

        try silent.send(Packet.startup())
        let late = try backend.accept()
        _ = try late.receive(Packet.startup().count)
        try late.send([5])
        try heldServer.send([7])
        #expect(try held.receive(1) == [7])
        try idle.client.send([1, 2, 3])
        #expect(try idle.server.receive(3) == [1, 2, 3])
        try half.server.send([4])
        half.server.close()
        #expect(try half.client.receiveToEnd() == [4])
        let rest = Array(block[sent...])
        let writer = try Thread.start(name: "server") {
            try? slow.server.send(rest)
            slow.server.close()
        }
        #expect(try slow.client.receiveToEnd() == block)
        writer.join()
        // The agent's connection is still the one whose orders count.
        try proxy.hold("nobody leads")
        #expect(try idle.client.receiveToEnd() == [])
        try waitUntil("all are gone") { try proxy.state().sessions == 0 }
    }

    @Test func sessionsOverTwoProxiesGoOnWhenEitherIsReplaced() throws {
        let first = try ProxyProcess(host: "127.77.0.13", port: 6000)
        let last = try ProxyProcess(host: "127.77.0.14", port: 6000)
        let backend = try Backend(host: "127.77.0.14")
        try Hops.writeClasses(in: last.directory)
        for (proxy, node) in [(first, "pg1"), (last, "pg2")] {
            try proxy.send(.hop(Hops.settings(node, backend)))
            try proxy.send(.directive(Hops.route(backend, proxy: backend.address.withPort(6000))))
        }
        var sessions: [(client: Wire, server: Wire)] = []
        for proxy in [last, first] {
            sessions.append(try first.session(backend))
            try sessions[sessions.count - 1].server.send([1])
            #expect(try sessions[sessions.count - 1].client.receive(1) == [1])
            try replaceProgram(of: proxy)
        }
        // No agent has spoken since, so the keys have come through too.
        sessions.append(try first.session(backend))
        for (client, server) in sessions {
            try client.send([2])
            #expect(try server.receive(1) == [2])
            #expect(Sockets.peerAddress(server.fd)?.isAlias == true)
        }
        let listed = try Hops.clients(in: last.directory)
        #expect(Set(listed.map(\.client)) == Set(sessions.compactMap { Sockets.localAddress($0.client.fd) }))
        #expect(listed.map(\.node) == ["pg1", "pg1", "pg1"])
    }

    @Test func aProgramThatCanNotTakeOverIsLeftAlone() throws {
        let directory = try TemporaryDirectory("proxy")
        let program = directory.path + "/matriarch-proxy"
        try copy(ProxyProcess.program, to: program)
        let proxy = try ProxyProcess(host: "127.77.0.12", port: 6000, program: program)
        let backend = try Backend(host: "127.77.0.12")
        try proxy.route(backend)
        let (client, server) = try proxy.session(backend)
        try copy("/bin/false", to: program + ".new")
        try Files.move(program + ".new", to: program)
        try proxy.process.signal(SIGUSR2)
        for byte in UInt8(1)...50 {
            try client.send([byte])
            #expect(try server.receive(1) == [byte])
        }
        #expect(ProcessTable.program(proxy.process.pid)?.isReplaced == true)
        _ = try proxy.session(backend)
    }

    private func copy(_ file: String, to path: String) throws {
        let copied = try ChildProcess.run("/bin/cp", [file, path], until: .after(.seconds(60)))
        #expect(copied.exit == .status(0), "\(copied.error)")
    }

    /// Another name for the same bytes would do, but only a new process image has forgotten its counts.
    private func replaceProgram(of proxy: ProxyProcess) throws {
        let start = ProcessTable.entry(proxy.process.pid)?.startTime
        #expect(try proxy.state().accepted > 0)
        try proxy.process.signal(SIGUSR2)
        // A question that comes in the very moment of the change is closed without an answer.
        waitUntil("another program has taken over") { (try? proxy.state())?.accepted == 0 }
        #expect(ProcessTable.entry(proxy.process.pid)?.startTime == start)
    }

    @Test func whatIsLeftIsReadAsItWasWritten() throws {
        var record = SessionRecord(client: 5)
        (record.received, record.holdUntil) = ([0, 255, 16], Instant(nanoseconds: 77))
        let target = ProxyTarget(epoch: 3, address: try #require(SocketAddress(host: "fdaa::3", port: 5433)))
        var pipe = RelayBuffer(isBetweenCommands: true)
        (pipe.pending, pipe.isEnding) = ([9, 10], true)
        var other = SessionRecord(client: 6)
        (other.peer, other.arrival) = (target.address, ForwardedClientOrigin(node: "pg1", epoch: 3))
        other.server = .init(
            fd: 7, target: target, serverAddress: target.address, toServer: pipe,
            cancelHold: PostCancelReplyHold(
                epoch: 3, underWay: 1, cancelExpiresAt: Instant(nanoseconds: 88), lastBatch: nil))
        var upgradeState = UpgradeState()
        (upgradeState.lock, upgradeState.control.listener, upgradeState.control.agent) = (3, 4, 8)
        _ = upgradeState.control.book.welcome(session: 2, cluster: "main")
        var route = ProxyRoute(target: target, validUntil: Instant(nanoseconds: 9), cutAfter: .nanoseconds(1))
        route.clusterID = "main-1"
        _ = upgradeState.control.book.handle(.route(route))
        _ = upgradeState.control.book.handle(.hold(reason: "an election"))
        upgradeState.listenerGroups = [(.port(.writes), [10, 11]), (.socket, [])]
        upgradeState.sessions = [(.port(.writes), record), (.socket, other)]
        let bytes = upgradeState.bytes
        let read = try UpgradeState(bytes)
        #expect(read.bytes == bytes && read.sessions.map(\.record) == [record, other])
        #expect(read.control == upgradeState.control)
        #expect(Set(read.descriptors) == Set(3...8).union([10, 11]))
        for wrong in ["", "matriarch-proxy 2\n\n", "matriarch-proxy 1\nsession writes client=x\n\n"] {
            #expect(throws: UpgradeState.UpgradeStateParseError.self) { try UpgradeState(Array(wrong.utf8)) }
        }
    }
}
