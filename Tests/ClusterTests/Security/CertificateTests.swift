import Glibc
import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Certificates", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster,
        .requiresTools("openssl"))
    struct CertificateTests {
        @Test(
            "A cluster goes from a secret to certificates node by node under load, and takes renewed ones",
            .tags(.slow))
        func change() throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease)
            let room = try authority()
            try Arena.trial(on: cluster, once: cluster.isWhole) { cluster, trial in
                try Arena.untilPromisesAreOver(cluster, lease: Arena.longLease)
                let primary = try cluster.primary()
                for isSecretKept in [true, false] {
                    for node in cluster.nodes {
                        var changes: [String: String?] = [
                            "tls_certificate_file": room.file("\(node.name).crt"),
                            "tls_key_file": room.file("\(node.name).key"),
                            "tls_ca_file": room.file("ca.crt"),
                        ]
                        if !isSecretKept { changes["cluster_secret_file"] = .some(nil) }
                        try node.configure(changes)
                        try beginAnew(node, cluster)
                    }
                }
                try type(
                    """
                    openssl x509 -req -in pg2.csr -CA ca.crt -CAkey ca.key -CAcreateserial \
                        -days 20 -out pg2.crt
                    """, in: room)
                let node = try cluster.node("pg2")
                try node.signalAgent(SIGHUP)
                try cluster.until("the new one is taken, and its end is told") {
                    let events = try node.command("events", "--all").output
                    return ["new certificates were loaded", "certificate expires in"].allSatisfy(
                        events.contains)
                }
                #expect(try node.command("doctor").output.contains("certificate of this node expires in "))
                try trial.writesGoOn()
                #expect(try cluster.primary().name == primary.name)
                try trial.expectNothingLost()
            }
        }

        /// A directory with what the manual's commands make.
        func authority() throws -> TemporaryDirectory {
            let room = try TemporaryDirectory("authority", owner: "postgres")
            let page = try ManualPage("docs/operate/certificates.md")
            try type(try #require(page.blocks.first { $0.heading.hasPrefix("Certificates") }).text, in: room)
            return room
        }

        func type(_ text: String, in room: TemporaryDirectory) throws {
            try Tool.run(["sh", "-ec", "cd \(room.path)\n\(text)\nchown postgres *"])
        }

        /// Another agent over the same Postgres.
        func beginAnew(_ node: ClusterNode, _ cluster: Cluster) throws {
            try #require(try node.askForReplacement() == [])
            try cluster.until(cluster.isWhole, within: Arena.timeout)
        }
    }
}
