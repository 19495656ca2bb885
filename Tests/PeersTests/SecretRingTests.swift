import Platform
import Testing

@testable import Peers

/// Links while the secret is rotated.
@Suite struct SecretRingTests {
    let stage: Stage
    let old = ClusterSecret.random()
    let new = ClusterSecret.random()
    let retired = RefusalReason.retiredSecret(file: "/etc/new.secret", node: "pg1")

    init() throws { stage = try Stage() }

    private func ring(behind: Set<String>, members: [String] = ["pg1", "pg2"]) -> SecretRing {
        var ring = SecretRing(current: new, file: "/etc/new.secret")
        ring.former = behind.isEmpty ? nil : old
        ring.behind = behind
        ring.members = Dictionary(uniqueKeysWithValues: members.map { ($0, "instance of \($0)") })
        ring.retired = [old.keyIdentity]
        return ring
    }

    private func secrets(of station: Station) -> [ClusterSecret?] {
        let network = station.network
        return (network.dialers.values.compactMap(\.link) + network.incomingLinks.values + network.replaced)
            .map(\.secret)
    }

    private func link(_ one: Station, _ two: Station) {
        one.network.setPeers([two.target(name: two.name)])
        two.network.setPeers([one.target(name: one.name)])
        stage.runUntil("they are linked") { one.reaches(two.name) && two.reaches(one.name) }
    }

    @Test(arguments: [true, false])
    func `a member that is behind is reached both ways with the former secret`(isNamed: Bool) throws {
        let (one, two) = (try Station(stage, "pg1", secret: old), try Station(stage, "pg2", secret: old))
        try one.network.use(ring(behind: ["pg2"]))
        one.network.setPeers([two.target(name: isNamed ? "pg2" : nil)])
        two.network.setPeers([one.target()])
        stage.runUntil("they are linked") { one.reaches("pg2") && two.reaches("pg1") }
        #expect(secrets(of: one) == [old, old])
        #expect(one.refused.isEmpty)
    }

    @Test(arguments: [("pg3", "instance of pg3"), ("pg2", "another instance"), ("pg4", "instance of pg4")])
    func `anybody else with the former secret is told which file to copy`(name: String, instance: String)
        throws
    {
        let one = try Station(stage, "pg1", secret: old)
        try one.network.use(ring(behind: ["pg2"], members: ["pg1", "pg2", "pg4"]))
        let other = try Station(stage, name, secret: old, instance: instance)
        other.network.setPeers([one.target()])
        one.network.setPeers([other.target()])
        stage.runUntil("both links are refused") { one.refused.count { $0 == retired } >= 2 }
        stage.runUntil("the other is told") {
            other.refused.contains {
                "\($0)".contains("is no longer valid after a rotation. Copy /etc/new.secret")
            }
        }
        #expect(one.connected.isEmpty && one.network.incomingPeers.isEmpty)
    }

    @Test func `a retired secret is named as such on both sides, and an unknown one is not`() throws {
        let one = try Station(stage, "pg1", secret: old)
        try one.network.use(ring(behind: []))
        let (two, stranger) = (
            try Station(stage, "pg2", secret: old), try Station(stage, "x", secret: .random())
        )
        two.network.setPeers([one.target()])
        stage.runUntil("both have said so") { !one.refused.isEmpty && !two.refused.isEmpty }
        #expect(one.refused == [retired] && two.refused == [.ownSecretRetired])
        stranger.network.setPeers([one.target()])
        stage.runUntil("the stranger is refused") { one.refused.contains(.otherSecret) }
        #expect(one.network.incomingPeers.isEmpty)
    }

    @Test func `links move to the new secret, and no request or answer is lost`() throws {
        let (one, two) = (try Station(stage, "pg1", secret: old), try Station(stage, "pg2", secret: old))
        link(one, two)
        two.answers = { $0 }
        // Each answer causes the next request, so one that is lost ends the exchange.
        one.onAnswer = { [unowned one] in one.network.send([1], to: .name("pg2")) }
        one.network.send([1], to: .name("pg2"))
        for behind: Set<String> in [["pg1", "pg2"], ["pg2"], []] {
            for station in [one, two] {
                try station.network.use(ring(behind: behind))
                let before = one.received.count
                stage.runUntil("the exchange goes on") { one.received.count > before + 20 }
            }
        }
        stage.runUntil("only new links are left") {
            [one, two].allSatisfy { secrets(of: $0) == [new, new] }
        }
        let before = one.received.count
        stage.runUntil("the exchange goes on") { one.received.count > before + 20 }
        #expect([one, two].allSatisfy { $0.disconnected.isEmpty && $0.refused.isEmpty })
    }

    @Test func `an open link ends at once when its member is removed`() throws {
        let (one, two) = (try Station(stage, "pg1", secret: old), try Station(stage, "pg2", secret: old))
        try one.network.use(ring(behind: ["pg2"]))
        link(one, two)
        stage.runUntil("the visitor is in") { !one.network.incomingPeers.isEmpty }
        try one.network.use(ring(behind: ["pg2"], members: ["pg1"]))
        #expect(one.network.incomingPeers.isEmpty && one.network.reachable.isEmpty)
        #expect(one.refused.first == retired)
    }

    @Test func `a link in a member's name that is not replaced ends`() throws {
        let (one, two) = (try Station(stage, "pg1", secret: old), try Station(stage, "pg2", secret: old))
        try one.network.use(ring(behind: ["pg2"]))
        link(one, two)
        try one.network.use(ring(behind: []))
        stage.runUntil("both links have ended") { !one.reaches("pg2") && !two.reaches("pg1") }
        stage.runUntil("it does not come back") { two.refused.contains(.ownSecretRetired) }
    }

    @Test func `a rotation that was never committed is taken back`() throws {
        let (one, two) = (try Station(stage, "pg1", secret: old), try Station(stage, "pg2", secret: old))
        for station in [one, two] { try station.network.use(ring(behind: ["pg1", "pg2"])) }
        link(one, two)
        var before = ring(behind: [])
        (before.current, before.retired) = (old, [])
        for station in [one, two] { try station.network.use(before) }
        stage.runUntil("only old links are left") {
            [one, two].allSatisfy { secrets(of: $0) == [old, old] }
        }
        #expect([one, two].allSatisfy { $0.disconnected.isEmpty })
    }
}
