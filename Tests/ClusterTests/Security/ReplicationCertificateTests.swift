import Glibc
import Lab
import TestSupport
import Testing

extension RealPostgres.CertificateTests {
    @Test(
        "Replication changes to certificates from the secret, node by node; then no password gets in",
        .tags(.slow))
    func issuedFromTheSecret() throws {
        let cluster = try Arena.makeCluster(lease: Arena.longLease, settings: ["tls": "off"])
        try Arena.trial(on: cluster, once: cluster.bearsALoss) { cluster, trial in
            try Arena.untilPromisesAreOver(cluster, lease: Arena.longLease)
            let old = try cluster.primary()
            let standby = cluster.others(than: old)[0]
            #expect(try knock(at: old, showing: nil).contains("no password supplied"))
            try Session(old.database, within: .seconds(10)).run("alter system set ssl = off")
            for use in ["offer", "require"] {
                for node in cluster.nodes {
                    try node.configure(["replication_certificates": use])
                    try beginAnew(node, cluster)
                }
            }
            try untilAllStreamByCertificate(cluster)
            try cluster.until("a certificate is asked for", within: Arena.timeout) {
                try knock(at: old, showing: nil).contains("requires a valid client certificate")
            }
            #expect(try knock(at: old, showing: standby.memberFile) == "")

            // It has written what nobody else has, and is rewound.
            try old.cut(.everything)
            try cluster.until(
                .primary(isNot: old.name), seenBy: cluster.others(than: old), within: Arena.timeout)
            try old.heal()
            try untilAllStreamByCertificate(cluster)
            #expect(old.log().contains("event=rewind"))
            #expect(!old.log().contains("rewinding the data directory failed"))
            try trial.expectNothingLost()
        }
    }

    @Test(
        "Members of an operator's authority issue their own; that of a removed one opens nothing",
        .tags(.slow))
    func issuedByAnAuthorityAndRevoked() throws {
        let room = try authority()
        let cluster = try Arena.makeCluster(
            lease: Arena.longLease,
            settings: [
                "tls_ca_file": room.file("ca.crt"), "tls_ca_key_file": room.file("ca.key"),
                "replication_certificates": "require",
            ])
        for node in cluster.nodes { try node.configure(["cluster_secret_file": nil]) }
        try Arena.trial(on: cluster, once: cluster.bearsALoss) { cluster, trial in
            try untilAllStreamByCertificate(cluster)
            let primary = try cluster.primary()
            try renew(primary, cluster, room)
            let gone = cluster.others(than: primary)[0]
            let stolen = room.file("stolen.pem")
            try Tool.run(["cp", "-p", gone.memberFile, stolen])
            #expect(try knock(at: primary, showing: stolen) == "")
            try gone.losePower()
            #expect(try primary.command("member", "remove", "--yes", gone.name).status == 0)
            try cluster.until("Postgres turns it away", within: Arena.timeout) {
                try knock(at: primary, showing: stolen).contains("certificate authentication failed")
            }

            func comeAsNew(_ settings: [String: String?]) throws {
                try gone.losePower()
                try gone.eraseEverything()
                try gone.configure(settings)
                try gone.returnPower()
            }
            try comeAsNew(["tls_ca_key_file": nil, "tls_certificate_file": stolen, "tls_key_file": stolen])
            try cluster.until("the agents turn it away", within: Arena.timeout) {
                [gone, primary].allSatisfy { $0.log().contains("was revoked when that node was") }
            }
            #expect(try primary.view().member(gone.name) == nil)
            try comeAsNew([
                "tls_ca_key_file": room.file("ca.key"), "tls_certificate_file": nil, "tls_key_file": nil,
            ])
            try untilAllStreamByCertificate(cluster)
            try trial.expectNothingLost()
        }
    }

    @Test(
        "One command takes a cluster from replication_certificates to tls", .tags(.slow),
        arguments: ["offer", "require"])
    func towardsTLS(use: String) throws {
        let cluster = try Arena.makeCluster(
            lease: Arena.longLease, settings: ["replication_certificates": use])
        try Arena.trial(on: cluster, once: cluster.bearsALoss) { cluster, trial in
            try untilAllStreamByCertificate(cluster)
            let primary = try cluster.primary()
            let standby = cluster.others(than: primary)[0]
            let calm = try Undisturbed(trial, through: cluster.nodes)
            try standby.order("config", "set", "tls=on")
            try cluster.untilStreamsAreVerified()
            #expect(try knock(at: primary, showing: standby.memberFile).contains("unknown ca"))
            try standby.order("config", "set", "tls=off")
            try untilAllStreamByCertificate(cluster)
            try standby.order("config", "set", "tls=on")
            try calm.expect()
            try Arena.untilPromisesAreOver(cluster, lease: Arena.longLease)
            try standby.configure(["replication_certificates": nil])
            try beginAnew(standby, cluster)
            try primary.order("switchover", "--to", standby.name)
            try cluster.untilStreamsAreVerified()
            try trial.expectNothingLost()
        }
    }

    // row 63
    @Test("A certificate that has ended: what is open goes on, a new stream waits for its renewal")
    func ended() throws {
        let room = try authority()
        let cluster = try Arena.makeCluster(
            lease: Arena.longLease,
            settings: ["tls_ca_file": room.file("ca.crt"), "replication_certificates": "require"])
        for node in cluster.nodes {
            try node.configure([
                "cluster_secret_file": nil, "tls_certificate_file": room.file("\(node.name).crt"),
                "tls_key_file": room.file("\(node.name).key"),
            ])
        }
        try Arena.trial(on: cluster, once: cluster.bearsALoss) { cluster, trial in
            let primary = try cluster.primary()
            let node = cluster.others(than: primary)[0]
            func issue(days: Int) throws {
                let files = "-in \(node.name).csr -out \(node.name).crt -CA ca.crt -CAkey ca.key"
                try type("openssl x509 -req \(files) -CAcreateserial -days \(days)", in: room)
                try node.signalAgent(SIGHUP)
            }
            try issue(days: -1)
            let alarm = "has expired: Postgres refuses new replication connections at once"
            try cluster.until("its end is told") { node.log().contains(alarm) }
            let findings = try node.command("doctor", "--json").output
            #expect(findings.contains(alarm), "\(findings)")
            try untilAllStreamByCertificate(cluster)
            #expect(try knock(at: primary, showing: node.memberFile).contains("certificate expired"))
            try beginAnew(node, cluster)
            try issue(days: 100)
            try cluster.until("it is let in again") { try knock(at: primary, showing: node.memberFile) == "" }
            try trial.expectNothingLost()
        }
    }

    /// A change of the authority's file brings a new certificate as a new week does.
    private func renew(_ node: ClusterNode, _ cluster: Cluster, _ room: TemporaryDirectory) throws {
        let look = "openssl s_client -starttls postgres \(node.eyeAddress):5433 </dev/null | openssl x509"
        let before = try Tool.run(["sh", "-c", look])
        try type("echo >> ca.crt", in: room)
        try node.signalAgent(SIGHUP)
        try cluster.until("Postgres shows a new certificate") { try Tool.run(["sh", "-c", look]) != before }
        try cluster.until(cluster.bearsALoss, within: Arena.timeout)
    }

    private func untilAllStreamByCertificate(_ cluster: Cluster) throws {
        let question = """
            select string_agg(client_dn, ' ' order by client_dn)
            from pg_stat_replication join pg_stat_ssl using (pid) where state = 'streaming'
            """
        try cluster.until(cluster.bearsALoss, within: Arena.timeout)
        try cluster.until("each standby streams by its own certificate", within: Arena.timeout) {
            let primary = try cluster.primary()
            let names = cluster.others(than: primary).map { "/CN=\($0.name)" }.joined(separator: " ")
            return try Session(primary.database, within: .seconds(10)).value(question) == names
        }
    }

    /// Asks for replication from a member's address.
    ///
    /// - Returns: why it was refused; empty when it was let in.
    private func knock(at node: ClusterNode, showing file: String?) throws -> String {
        let proof = file.map { " sslcert=\($0) sslkey=\($0)" } ?? ""
        let place = "host=\(node.address) port=5433 user=repluser replication=true" + proof
        let pid = String(try #require(node.agentPID))
        return try Tool.attempt(["nsenter", "-n", "-t", pid, "psql", "-Xw", place, "-c", "IDENTIFY_SYSTEM"])
            .error
    }
}

extension ClusterNode {
    fileprivate var memberFile: String { runtimeDirectory + "/member.pem" }
}
