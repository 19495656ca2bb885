import Platform
import TestSupport
import Testing

@testable import Peers

/// Certificates that agents make themselves, judged by peers and by the program `openssl`.
@Suite struct IssuingTests {
    private static let day: Int64 = 86_400
    private let secret = PeerCertificate.Source.secret(ClusterSecret(bytes: SecureRandom.bytes(32)))
    private let now = WallClock.now().seconds
    private let room: TemporaryDirectory

    init() throws { room = try TemporaryDirectory() }

    private func issue(
        _ name: String, by source: PeerCertificate.Source, instance: String = "first", daysAgo: Int64 = 0
    ) throws -> PeerCertificate {
        try PeerCertificate(source, for: .init(name: name, instance: instance), at: now - daysAgo * Self.day)
    }

    private func openssl(_ words: String) throws {
        let outcome = try ChildProcess.run(
            "/bin/sh", ["-ec", "cd \(room.path); openssl \(words)"], until: .after(.seconds(60)))
        #expect(outcome.exit.isSuccess, "\(outcome.error)")
    }

    private func authority(_ name: String, kind: String = "rsa:2048") throws -> PeerCertificate.Source {
        let files = "-keyout \(name).key -out \(name).crt"
        try openssl("req -x509 -newkey \(kind) -nodes -days 999 -subj /CN=\(name) \(files)")
        return .authority(key: room.file("\(name).key"), authorities: room.file("\(name).crt"))
    }

    @Test(arguments: [nil, "rsa:2048", "ec -pkeyopt ec_paramgen_curve:P-384"])
    func `those of one secret or authority know each other, and each other's keys`(kind: String?) throws {
        let source = try kind.map { try authority("ca", kind: $0) } ?? secret
        let (first, second) = (try issue("pg1", by: source), try issue("pg2", by: source))
        try Files.replaceDurably(room.file("trusted"), first.authorities)
        try Files.replaceDurably(room.file("shown"), second.textWithKey)
        try openssl("verify -purpose sslclient -verify_hostname pg2 -CAfile trusted shown")
        let stage = try Stage()
        let one = try Station(stage, "pg1", certificate: first)
        let two = try Station(stage, "pg2", certificate: second)
        one.network.setPeers([two.target(name: "pg2")])
        stage.runUntil("they are linked") { one.reaches("pg2") }
        let key: String = try #require(second.keyFingerprint)
        #expect(one.network.reachable.first?.keyFingerprint == key)
    }

    @Test func `a link that is open is heard no more once its key is revoked`() throws {
        let (stage, shown) = (try Stage(), try issue("pg2", by: secret))
        let one = try Station(stage, "pg1", certificate: try issue("pg1", by: secret))
        let two = try Station(stage, "pg2", certificate: shown)
        two.network.setPeers([one.target(name: "pg1")])
        stage.runUntil("they are linked") { two.reaches("pg1") && !one.network.incomingPeers.isEmpty }
        one.network.revokes = { $0 == "pg2" && $1 == shown.keyFingerprint }
        two.network.send([7], to: .name("pg1"))
        stage.runUntil("the link has ended") { one.network.incomingPeers.isEmpty }
        #expect(one.requests(from: "pg2").isEmpty)
    }

    @Test func `that of another secret is refused`() throws {
        let other = try issue("pg2", by: .secret(ClusterSecret(bytes: SecureRandom.bytes(32))))
        try Files.replaceDurably(room.file("trusted"), try issue("pg1", by: secret).authorities)
        try Files.replaceDurably(room.file("shown"), other.textWithKey)
        let (shown, trusted) = (room.file("shown"), room.file("trusted"))
        let error = #expect(throws: CertificateError.self) {
            try issue("pg2", by: .files(certificate: shown, key: shown, authorities: trusted))
        }
        #expect(error?.description.contains("would not accept this certificate") == true)
    }

    @Test func `it is renewed each week with the same key, and links need not end for that`() throws {
        let old = try issue("pg1", by: secret, daysAgo: 7)
        let new = try #require(try old.successor(at: now))
        #expect(new.end == now + 90 * Self.day && old.end == now + 83 * Self.day)
        #expect(new.keyFingerprint == old.keyFingerprint)
        #expect(!new.hasOtherAuthorities(than: old))
        #expect(try new.successor(at: now) == nil)
    }

    @Test func `a clock that jumps brings no certificate that others would refuse`() throws {
        // Each is judged by the true clock when it is made.
        let early = try issue("pg1", by: secret, daysAgo: -400)
        #expect(try early.successor(at: now) == nil)
    }

    @Test func `each member has a key of its own, and another when it joins anew`() throws {
        let holders = [("pg1", "first"), ("pg2", "first"), ("pg1", "second")]
        let keys = try holders.map { try issue($0, by: secret, instance: $1).keyFingerprint }
        #expect(Set(keys).count == holders.count)
    }

    @Test(arguments: ["other.key", "ca.crt", "empty", "missing"])
    func `a file that is not the authority's key is named`(file: String) throws {
        _ = (try authority("ca"), try authority("other"), try room.write("", to: "empty"))
        let error = #expect(throws: CertificateError.self) {
            try issue("pg1", by: .authority(key: room.file(file), authorities: room.file("ca.crt")))
        }
        #expect(error?.description.hasPrefix("tls_ca_key_file = '\(room.file(file))'") == true)
    }
}
