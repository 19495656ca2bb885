import Glibc
import Lab
import TestSupport
import Testing

extension RealPostgres.CertificateTests {
    @Test("Replication changes to certificates from the secret, node by node; then no password gets in")
    func issuedFromTheSecret() throws {
        let herd = try Arena.makeHerd(lease: Arena.longLease, settings: ["tls": "off"])
        try Arena.trial(on: herd, once: herd.bearsALoss) { herd, trial in
            try Arena.untilPromisesAreOver(herd, lease: Arena.longLease)
            let old = try herd.primary()
            let standby = herd.others(than: old)[0]
            #expect(try knock(at: old, showing: nil).contains("no password supplied"))
            try Session(old.database, within: .seconds(10)).run("alter system set ssl = off")
            for use in ["offer", "require"] {
                for node in herd.nodes {
                    try node.configure(["replication_certificates": use])
                    try beginAnew(node, herd)
                }
            }
            try untilAllStreamByCertificate(herd)
            try herd.until("a certificate is asked for", within: Arena.patience) {
                try knock(at: old, showing: nil).contains("requires a valid client certificate")
            }
            #expect(try knock(at: old, showing: standby.memberFile) == "")

            // It has written what nobody else has, and is rewound.
            try old.cut(.everything)
            try herd.until(.primary(isNot: old.name), seenBy: herd.others(than: old), within: Arena.patience)
            try old.heal()
            try untilAllStreamByCertificate(herd)
            #expect(old.log().contains("event=rewind") && !old.log().contains("rewind failed"))
            #expect(!old.log().contains("rewinding the data directory failed"))
            try trial.expectNothingLost()
        }
    }

    @Test("Members of an operator's authority issue their own; that of a removed one opens nothing")
    func issuedByAnAuthorityAndRevoked() throws {
        let room = try authority()
        let herd = try Arena.makeHerd(
            lease: Arena.longLease,
            settings: [
                "tls_ca_file": room.file("ca.crt"), "tls_ca_key_file": room.file("ca.key"),
                "replication_certificates": "require",
            ])
        for node in herd.nodes { try node.configure(["cluster_secret_file": nil]) }
        try Arena.trial(on: herd, once: herd.bearsALoss) { herd, trial in
            try untilAllStreamByCertificate(herd)
            let primary = try herd.primary()
            try renew(primary, herd, room)
            let gone = herd.others(than: primary)[0]
            let stolen = room.file("stolen.pem")
            try Tool.run(["cp", "-p", gone.memberFile, stolen])
            #expect(try knock(at: primary, showing: stolen) == "")
            try gone.losePower()
            #expect(try primary.command("member", "remove", gone.name).status == 0)
            try herd.until("Postgres turns it away", within: Arena.patience) {
                try knock(at: primary, showing: stolen).contains("certificate authentication failed")
            }

            func comeAsNew(_ settings: [String: String?]) throws {
                try gone.losePower()
                try gone.eraseEverything()
                try gone.configure(settings)
                try gone.returnPower()
            }
            try comeAsNew(["tls_ca_key_file": nil, "tls_certificate_file": stolen, "tls_key_file": stolen])
            try herd.until("the agents turn it away", within: Arena.patience) {
                [gone, primary].allSatisfy { $0.log().contains("was revoked when it was removed") }
            }
            #expect(try primary.view().member(gone.name) == nil)
            try comeAsNew([
                "tls_ca_key_file": room.file("ca.key"), "tls_certificate_file": nil, "tls_key_file": nil,
            ])
            try untilAllStreamByCertificate(herd)
            try trial.expectNothingLost()
        }
    }

    @Test(
        "One command takes a cluster from replication_certificates to tls", arguments: ["offer", "require"])
    func towardsTLS(use: String) throws {
        let herd = try Arena.makeHerd(lease: Arena.longLease, settings: ["replication_certificates": use])
        try Arena.trial(on: herd, once: herd.bearsALoss) { herd, trial in
            try untilAllStreamByCertificate(herd)
            let primary = try herd.primary()
            let standby = herd.others(than: primary)[0]
            let calm = try Undisturbed(trial, through: herd.nodes)
            try standby.order("config", "set", "tls=on")
            try herd.untilStreamsAreVerified()
            #expect(try knock(at: primary, showing: standby.memberFile).contains("unknown ca"))
            try standby.order("config", "set", "tls=off")
            try untilAllStreamByCertificate(herd)
            try standby.order("config", "set", "tls=on")
            try calm.expect()
            try Arena.untilPromisesAreOver(herd, lease: Arena.longLease)
            try standby.configure(["replication_certificates": nil])
            try beginAnew(standby, herd)
            try primary.order("switchover", "--to", standby.name)
            try herd.untilStreamsAreVerified()
            try trial.expectNothingLost()
        }
    }

    // row 63
    @Test("A certificate that has ended: what is open goes on, a new stream waits for its renewal")
    func ended() throws {
        let room = try authority()
        let herd = try Arena.makeHerd(
            lease: Arena.longLease,
            settings: ["tls_ca_file": room.file("ca.crt"), "replication_certificates": "require"])
        for node in herd.nodes {
            try node.configure([
                "cluster_secret_file": nil, "tls_certificate_file": room.file("\(node.name).crt"),
                "tls_key_file": room.file("\(node.name).key"),
            ])
        }
        try Arena.trial(on: herd, once: herd.bearsALoss) { herd, trial in
            let primary = try herd.primary()
            let node = herd.others(than: primary)[0]
            func issue(days: Int) throws {
                let files = "-in \(node.name).csr -out \(node.name).crt -CA ca.crt -CAkey ca.key"
                try type("openssl x509 -req \(files) -CAcreateserial -days \(days)", in: room)
                try node.signalAgent(SIGHUP)
            }
            try issue(days: -1)
            let alarm = "has expired: Postgres refuses new replication connections at once"
            try herd.until("its end is told") { node.log().contains(alarm) }
            let findings = try node.command("doctor", "--json").output
            #expect(findings.contains(alarm), "\(findings)")
            try untilAllStreamByCertificate(herd)
            #expect(try knock(at: primary, showing: node.memberFile).contains("certificate expired"))
            try beginAnew(node, herd)
            try issue(days: 100)
            try herd.until("it is let in again") { try knock(at: primary, showing: node.memberFile) == "" }
            try trial.expectNothingLost()
        }
    }

    /// A change of the authority's file brings a new certificate as a new week does.
    private func renew(_ node: HerdNode, _ herd: Herd, _ room: TemporaryDirectory) throws {
        let look = "openssl s_client -starttls postgres \(node.eyeAddress):5433 </dev/null | openssl x509"
        let before = try Tool.run(["sh", "-c", look])
        try type("echo >> ca.crt", in: room)
        try node.signalAgent(SIGHUP)
        try herd.until("Postgres shows a new certificate") { try Tool.run(["sh", "-c", look]) != before }
        try herd.until(herd.bearsALoss, within: Arena.patience)
    }

    private func untilAllStreamByCertificate(_ herd: Herd) throws {
        let question = """
            select string_agg(client_dn, ' ' order by client_dn)
            from pg_stat_replication join pg_stat_ssl using (pid) where state = 'streaming'
            """
        try herd.until(herd.bearsALoss, within: Arena.patience)
        try herd.until("each standby streams by its own certificate", within: Arena.patience) {
            let primary = try herd.primary()
            let names = herd.others(than: primary).map { "/CN=\($0.name)" }.joined(separator: " ")
            return try Session(primary.database, within: .seconds(10)).value(question) == names
        }
    }

    /// Asks for replication from a member's address.
    ///
    /// - Returns: why it was refused; empty when it was let in.
    private func knock(at node: HerdNode, showing file: String?) throws -> String {
        let proof = file.map { " sslcert=\($0) sslkey=\($0)" } ?? ""
        let place = "host=\(node.address) port=5433 user=repluser replication=true" + proof
        let pid = String(try #require(node.agentPID))
        return try Tool.attempt(["nsenter", "-n", "-t", pid, "psql", "-Xw", place, "-c", "IDENTIFY_SYSTEM"])
            .error
    }
}

extension HerdNode {
    fileprivate var memberFile: String { runtimeDirectory + "/member.pem" }
}
