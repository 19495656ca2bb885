import Platform
import TestSupport
import Testing

@testable import Proxy

/// Sessions that only read: each stays with the standby that it found.
struct ReadingTests {
    private func point(_ proxy: RunningProxy, at backend: Backend, others: [Backend] = []) throws {
        let target = ProxyTarget(epoch: 0, address: backend.address)
        var route = ProxyRoute(
            target: target, validUntil: BootClock.now() + .seconds(60), cutAfter: .seconds(1))
        route.others = others.map(\.address)
        try proxy.directive(ProxyControlMessage.readDirective(.route(route)).text)
        try waitUntil("it is known") { try proxy.state().readPort == backend.port }
    }

    private func session(_ proxy: RunningProxy, _ backend: Backend) throws -> (client: Wire, server: Wire) {
        let client = try proxy.connectToRead()
        try client.send(Packet.startup())
        let server = try backend.accept()
        _ = try server.receive(Packet.startup().count)
        // Until then the client would follow the order.
        try server.send([9])
        _ = try client.receive(1)
        return (client, server)
    }

    @Test func newSessionsFollowTheOrderAndOldOnesStay() throws {
        let proxy = try RunningProxy()
        let (primary, first, second) = (try Backend(), try Backend(), try Backend())
        try proxy.route(primary)
        try point(proxy, at: first)
        let old = try session(proxy, first)
        try point(proxy, at: second)
        let new = try session(proxy, second)
        try proxy.directive("hold reason=an election")
        try proxy.directive("reads hold reason=nobody keeps up")
        for session in [old, new] {
            try session.server.send([1])
            #expect(try session.client.receive(1) == [1])
        }
        #expect(primary.isQuiet(milliseconds: 0))
    }

    @Test func aClientWhoseServerHasNotSpokenFollowsTheOrder() throws {
        let proxy = try RunningProxy()
        let (first, second) = (try Backend(), try Backend())
        try point(proxy, at: first)
        let client = try proxy.connectToRead()
        try client.send(Packet.startup())
        let frozen = try first.accept()
        _ = try frozen.receive(Packet.startup().count)
        try point(proxy, at: second)
        #expect(try frozen.receiveToEnd() == [])
        let server = try second.accept()
        #expect(try server.receive(Packet.startup().count) == Packet.startup())
        try server.send([9])
        #expect(try client.receive(1) == [9])
    }

    @Test func withoutAnyServerTheClientIsToldSo() throws {
        let proxy = try RunningProxy(holdSeconds: 0.2)
        try proxy.directive("reads hold reason=nobody keeps up")
        let client = try proxy.connectToRead()
        try client.send(Packet.startup())
        let fields = Packet.error(try client.receiveToEnd())
        #expect(fields["C"] == "57P03")
        #expect(fields["M"] == "the cluster has no member to read from at the moment: nobody keeps up")
    }

    @Test func aCancelGoesToEveryServerThatItMayMean() throws {
        let proxy = try RunningProxy()
        let (first, second, primary) = (try Backend(), try Backend(), try Backend())
        try proxy.route(primary)
        try point(proxy, at: first)
        let old = try session(proxy, first)
        try point(proxy, at: second)
        let new = try session(proxy, second)
        let asking = try proxy.connectToRead()
        try asking.send(Packet.cancel)
        // In any order.
        waitUntil("one of them hears it") {
            !first.isQuiet(milliseconds: 0) || !second.isQuiet(milliseconds: 0)
        }
        let directive = first.isQuiet(milliseconds: 0) ? [second, first] : [first, second]
        for backend in directive {
            let signal = try backend.accept()
            #expect(try signal.receive(16) == Packet.cancel)
            signal.close()
        }
        #expect(try asking.receiveToEnd() == [])
        withExtendedLifetime((old, new)) {}
    }

    /// New connections go to the workers in turn, so each worker gets one of the cancel requests.
    @Test(arguments: [2, 8])
    func aCancelReachesTheFormerServerOfAnotherWorkersSession(workers: Int) throws {
        let proxy = try RunningProxy(workers: workers)
        let (primary, former, current) = (try Backend(), try Backend(), try Backend())
        try proxy.route(primary)
        try point(proxy, at: former)
        let old = try session(proxy, former)
        try point(proxy, at: current)
        for _ in 0..<workers {
            let asking = try proxy.connectToRead()
            try asking.send(Packet.cancel)
            for backend in [former, current] {
                let signal = try backend.accept()
                #expect(try signal.receive(16) == Packet.cancel)
                signal.close()
            }
            #expect(try asking.receiveToEnd() == [])
        }
        withExtendedLifetime(old) {}
    }

    @Test func aCancelForASessionOfAnotherNodeGoesToAllStandbys() throws {
        let proxy = try RunningProxy()
        let (primary, near, far) = (try Backend(), try Backend(), try Backend())
        try proxy.route(primary)
        try point(proxy, at: near, others: [far])
        let asking = try proxy.connectToRead()
        try asking.send(Packet.cancel)
        for backend in [near, far] {
            let signal = try backend.accept()
            #expect(try signal.receive(16) == Packet.cancel)
            signal.close()
        }
        #expect(try asking.receiveToEnd() == [])
        #expect(primary.isQuiet(milliseconds: 0))
    }

    @Test func aStandbyThatHangsDoesNotKeepACancelFromTheNext() throws {
        let proxy = try RunningProxy()
        let (primary, near, far) = (try Backend(), try Backend(), try Backend())
        try proxy.route(primary)
        try point(proxy, at: near, others: [far])
        let asking = try proxy.connectToRead()
        try asking.send(Packet.cancel)
        let frozen = try near.accept()
        #expect(try frozen.receive(16) == Packet.cancel)
        let signal = try far.accept()
        #expect(try signal.receive(16) == Packet.cancel)
        #expect(try frozen.receiveToEnd() == [])
        signal.close()
        #expect(try asking.receiveToEnd() == [])
    }

    /// A commit there may wait for standbys.
    @Test func aStandbyThatBecomesThePrimaryBeforeItsTurnGetsNoCancel() throws {
        let proxy = try RunningProxy()
        let (primary, near, far) = (try Backend(), try Backend(), try Backend())
        try proxy.route(primary)
        try point(proxy, at: near, others: [far])
        let asking = try proxy.connectToRead()
        try asking.send(Packet.cancel)
        let signal = try near.accept()
        #expect(try signal.receive(16) == Packet.cancel)
        try proxy.route(far, epoch: 3)
        try waitUntil("that is known") { try proxy.state().epoch == 3 }
        signal.close()
        #expect(try asking.receiveToEnd() == [])
        #expect(try far.accept().receiveToEnd() == [])
    }

    @Test func aCancelInsideTLSReachesAStandbyUntilThatIsThePrimary() throws {
        let proxy = try RunningProxy()
        let (primary, standby) = (try Backend(), try Backend())
        try proxy.route(primary)
        try point(proxy, at: standby)
        let (greeting, cancel) = (TLSRecords.handshake, TLSRecords.data(33))
        for isStandby in [true, false] {
            let asking = try proxy.connectToRead()
            try asking.send(greeting)
            let server = try standby.accept()
            #expect(try server.receive(greeting.count) == greeting)
            if !isStandby { try proxy.route(standby, epoch: 3) }
            try waitUntil("that is known") { try proxy.state().epoch == (isStandby ? 1 : 3) }
            try asking.send(cancel)
            if isStandby {
                #expect(try server.receive(cancel.count) == cancel)
            } else {
                #expect(try proxy.question().1 == ProxyQuestion(epoch: 3, .alone))
                #expect(server.isQuiet(milliseconds: 50))
            }
        }
    }

    /// A commit there may wait for standbys.
    @Test func aCancelForAStandbyThatHasBecomeThePrimaryIsAskedAbout() throws {
        let proxy = try RunningProxy()
        let backend = try Backend()
        try point(proxy, at: backend)
        let old = try session(proxy, backend)
        try proxy.route(backend, epoch: 3)
        let asking = try proxy.connectToRead()
        try asking.send(Packet.cancel)
        #expect(try proxy.question().1 == ProxyQuestion(epoch: 3, .client(process: 7)))
        #expect(backend.isQuiet(milliseconds: 50))
        withExtendedLifetime(old) {}
    }
}
