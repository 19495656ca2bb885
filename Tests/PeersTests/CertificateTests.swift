import Glibc
import Platform
import TestSupport
import Testing

@testable import Peers

/// Members that prove themselves by certificates, made by the very commands of the manual.
@Suite struct CertificateTests {
    let stage: Stage
    let room: TemporaryDirectory

    init() throws {
        stage = try Stage()
        room = try TemporaryDirectory()
        try type(try block("Certificates"))
    }

    private func block(_ heading: String) throws -> String {
        let page = try ManualPage("docs/operate/certificates.md")
        return try #require(page.blocks.first { $0.heading.hasPrefix(heading) }).text
    }

    private func type(_ text: String) throws {
        let outcome = try ChildProcess.run(
            "/bin/sh", ["-e", "-c", "cd \(room.path)\n" + text], until: .after(.seconds(60)))
        #expect(outcome.exit.isSuccess, "\(outcome.error)")
    }

    private func certificate(_ file: String, for name: String, authority: String = "ca") throws
        -> PeerCertificate
    {
        let files = PeerCertificate.Source.files(
            certificate: room.path + "/\(file).crt", key: room.path + "/\(file).key",
            authorities: room.path + "/\(authority).crt")
        return try PeerCertificate(files, for: .init(name: name, instance: ""), at: WallClock.now().seconds)
    }

    private func station(_ name: String) throws -> Station {
        try Station(stage, name, certificate: certificate(name, for: name))
    }

    /// Signed by the manual's authority, valid between two days counted from today.
    private func make(_ name: String, from first: Int, to last: Int) throws {
        try type(
            """
            openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=\(name)" \
                -keyout \(name).key -out \(name).csr
            touch index.txt
            cat > ca.conf <<END
            [ca]
            default_ca = one
            [one]
            database = index.txt
            new_certs_dir = .
            rand_serial = yes
            default_md = sha256
            policy = any
            unique_subject = no
            default_crl_days = 1
            [any]
            commonName = supplied
            END
            openssl ca -batch -notext -config ca.conf -cert ca.crt -keyfile ca.key -in \(name).csr \
                -out \(name).crt -startdate $(date -u -d '\(first) days' +%Y%m%d%H%M%SZ) \
                -enddate $(date -u -d '\(last) days' +%Y%m%d%H%M%SZ)
            """)
    }

    @Test func `members with certificates of one authority talk`() throws {
        let (one, two) = (try station("pg1"), try station("pg2"))
        one.network.setPeers([two.target(name: "pg2")])
        stage.runUntil("they are linked") { one.reaches("pg2") }
        one.network.send([7], to: .name("pg2"))
        stage.runUntil("a word has come") { two.requests(from: "pg1") == [[7]] }
    }

    @Test func `a certificate is good for its own name only`() throws {
        let one = try station("pg1")
        let liar = try Station(stage, "pg3", certificate: certificate("pg2", for: "pg2"))
        liar.network.setPeers([one.target()])
        one.network.setPeers([liar.target()])
        stage.runUntil("both ways are refused") { one.refused.count >= 2 }
        #expect(one.refused.allSatisfy { $0 == .namesAnother("pg3") })
        #expect(one.network.counts.incoming == 0 && !one.reaches("pg3"))
    }

    @Test func `another authority's member is refused and told why`() throws {
        try type(
            """
            openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=pg9" \
                -keyout pg9.key -out pg9.crt
            """)
        let one = try station("pg1")
        let stranger = try Station(
            stage, "pg9", certificate: certificate("pg9", for: "pg9", authority: "pg9"))
        one.network.setPeers([stranger.target()])
        stage.runUntil("the dialler refuses") { !one.refused.isEmpty }
        guard case .otherCertificate(let why) = one.refused[0] else { Issue.record("\(one.refused)"); return }
        #expect(why.contains("self-signed certificate"))
        one.network.setPeers([])
        let before = one.refused.count
        stranger.network.setPeers([one.target()])
        stage.runUntil("the listener refuses") { one.refused.count > before && !stranger.refused.isEmpty }
        #expect(one.network.counts.incoming == 0)
    }

    @Test func `with a secret besides either is accepted, so a cluster changes node by node`() throws {
        let secret = ClusterSecret(bytes: SecureRandom.bytes(32))
        let old = try Station(stage, "pg1", secret: secret)
        let both = try Station(stage, "pg2", secret: secret, certificate: certificate("pg2", for: "pg2"))
        let new = try station("pg3")
        both.network.setPeers([old.target(), new.target()])
        old.network.setPeers([both.target(), new.target()])
        new.network.setPeers([both.target(), old.target()])
        stage.runUntil("who has both talks to everybody") {
            both.reaches("pg1") && both.reaches("pg3") && old.reaches("pg2") && new.reaches("pg2")
        }
        stage.runUntil("the others have refused each other") {
            old.refused.contains(.noSecret)
                && new.refused.contains { if case .proofRefused = $0 { true } else { false } }
        }
        #expect(!old.reaches("pg3") && !new.reaches("pg1"))
    }

    @Test func `one that ended a few days ago is still accepted, and one of long ago is not`() throws {
        try make("pg5", from: -30, to: -6)
        try make("pg6", from: -30, to: -8)
        let (one, late) = (
            try station("pg1"), try Station(stage, "pg5", certificate: certificate("pg5", for: "pg5"))
        )
        late.network.setPeers([one.target()])
        one.network.setPeers([late.target()])
        stage.runUntil("it is accepted both ways") { one.reaches("pg5") && late.reaches("pg1") }
        #expect(throws: CertificateError.self) { try certificate("pg6", for: "pg6") }
    }

    @Test func `who is revoked loses its link and gets no other, and nobody else does`() throws {
        let (one, gone, two) = (try station("pg1"), try station("pg3"), try station("pg2"))
        for visitor in [gone, two] { visitor.network.setPeers([one.target()]) }
        stage.runUntil("both are let in") { gone.reaches("pg1") && two.reaches("pg1") }
        try type(try block("Revoke a certificate"))
        let renewed = try certificate("pg1", for: "pg1", authority: "ca-and-revoked")
        try one.network.renew(PeerAuthentication(certificate: renewed))
        stage.runUntil("one is refused, the other let in again") {
            one.refused.contains(.otherCertificate("certificate revoked")) && two.connected.count == 2
        }
        #expect(!gone.reaches("pg1"))
    }

    @Test func `another authority's list changes nothing for ours`() throws {
        try type(try block("Revoke a certificate"))
        try type(
            """
            openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=another" \
                -keyout other.key -out other.crt
            openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=pg4" -keyout pg4.key \
                -out pg4.csr
            openssl x509 -req -in pg4.csr -CA other.crt -CAkey other.key -CAcreateserial -out pg4.crt
            cat other.crt ca-and-revoked.crt > both.crt
            """)
        let one = try Station(
            stage, "pg1", certificate: certificate("pg1", for: "pg1", authority: "both"))
        let four = try Station(
            stage, "pg4", certificate: certificate("pg4", for: "pg4", authority: "both"))
        four.network.setPeers([one.target()])
        stage.runUntil("it is let in") { four.reaches("pg1") }
    }

    @Test func `files that peers would not accept are refused with the words that repair them`() throws {
        func complaint(_ body: () throws -> PeerCertificate) -> String {
            do { _ = try body() } catch { return "\(error)" }
            return "nothing is wrong"
        }
        try type(
            """
            cp pg1.crt mixed.crt; cp pg2.key mixed.key; echo > empty.crt; cp pg1.key empty.key
            cp pg1.crt other.crt; openssl genrsa -out other.key 2048
            """)
        #expect(complaint { try certificate("other", for: "pg1") }.contains("does not belong to"))
        #expect(complaint { try certificate("pg1", for: "pg2") }.contains("issued for node_name 'pg2'"))
        #expect(complaint { try certificate("mixed", for: "pg1") }.contains("does not belong to"))
        #expect(complaint { try certificate("empty", for: "pg1") }.contains("in PEM form"))
        #expect(
            complaint { try certificate("pg1", for: "pg1", authority: "pg2") }.contains("must be signed by"))
        #expect(complaint { try certificate("gone", for: "pg1") }.contains("tls_certificate_file"))
    }
}
